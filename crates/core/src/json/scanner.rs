//! Reads JSON value by value. It uses no recursion, because stored JSON may be nested to any depth.
//!
//! The input must be UTF-8. Parsing methods return `None` if it is not valid JSON.
#![expect(
    clippy::inline_always,
    reason = "a token that is returned through memory stalls its reader"
)]

use smallvec::SmallVec;

use super::text::Text;

/// The first token of a value. Objects and arrays have only been opened, while scalars have been read
/// completely.
#[derive(Debug, Clone, Copy)]
pub(super) enum Token<'a> {
    Object,
    Array,
    Text(Text<'a>),
    /// The digits as written.
    Number(&'a [u8]),
    True,
    False,
    Null,
}

#[derive(Debug)]
pub(super) struct Scanner<'a> {
    rest: &'a [u8],
}

impl<'a> Scanner<'a> {
    pub(super) fn new(json: &'a [u8]) -> Self {
        Self { rest: json }
    }

    /// Reads the first token of the next value.
    #[inline(always)]
    pub(super) fn begin(&mut self) -> Option<Token<'a>> {
        self.skip_space();
        let (first, after) = self.rest.split_first()?;
        match first {
            b'{' => {
                self.rest = after;
                Some(Token::Object)
            }
            b'[' => {
                self.rest = after;
                Some(Token::Array)
            }
            b'"' => self.text().map(Token::Text),
            b't' => self.word(b"true").map(|()| Token::True),
            b'f' => self.word(b"false").map(|()| Token::False),
            b'n' => self.word(b"null").map(|()| Token::Null),
            _ => self.number().map(Token::Number),
        }
    }

    /// Whether the open object or array has another element. If not, consumes the closing bracket `end`.
    /// Pass `is_first` if no element has been read yet.
    #[inline]
    pub(super) fn has_next(&mut self, end: u8, is_first: bool) -> Option<bool> {
        self.skip_space();
        if self.take(end) {
            return Some(false);
        }
        (is_first || self.take(b',')).then_some(true)
    }

    /// Reads the key and colon of an object's next member, leaving the scanner at its value.
    #[inline(always)]
    pub(super) fn key(&mut self) -> Option<Text<'a>> {
        self.skip_space();
        let key = self.text()?;
        self.skip_space();
        self.take(b':').then_some(key)
    }

    /// Reads the rest of a value that has begun.
    pub(super) fn finish(&mut self, token: Token<'a>) -> Option<()> {
        self.finish_within(token, usize::MAX)
    }

    /// Like [`Scanner::finish`], but fails if the value has more than `max_depth` levels.
    #[inline(always)]
    pub(super) fn finish_within(&mut self, token: Token<'a>, max_depth: usize) -> Option<()> {
        // The brackets that close the open values.
        let mut ends: SmallVec<u8, 32> = SmallVec::new();
        let mut next = token;
        loop {
            match next {
                Token::Object => ends.push(b'}'),
                Token::Array => ends.push(b']'),
                _ => {}
            }
            if ends.len() > max_depth {
                return None;
            }
            let mut is_first = matches!(next, Token::Object | Token::Array);
            let end = loop {
                let Some(end) = ends.last().copied() else { return Some(()) };
                if self.has_next(end, is_first)? {
                    break end;
                }
                ends.pop();
                is_first = false;
            };
            if end == b'}' {
                self.key()?;
            }
            next = self.begin()?;
        }
    }

    /// Skips the next value, checking its syntax.
    #[inline]
    pub(super) fn skip(&mut self) -> Option<()> {
        if self.rest.first() == Some(&b'"') {
            return self.text().map(drop);
        }
        match self.begin()? {
            open @ (Token::Object | Token::Array) => self.finish(open),
            _ => Some(()),
        }
    }

    /// Finishes a value, calling `each` to read the members if it is an object. If it is an array, `each` is
    /// called for every object in it, including those in nested arrays.
    pub(super) fn each_object(
        &mut self,
        mut value: Token<'a>,
        mut each: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let mut open = 0_usize;
        loop {
            let mut is_first = matches!(value, Token::Array);
            open += usize::from(is_first);
            if let Token::Object = value {
                each(self)?;
            }
            while open > 0 && !self.has_next(b']', std::mem::take(&mut is_first))? {
                open -= 1;
            }
            if open == 0 {
                return Some(());
            }
            value = self.begin()?;
        }
    }

    /// Number of bytes that are still to be read.
    pub(super) fn left(&self) -> usize {
        self.rest.len()
    }

    /// Whether only white space is left.
    pub(super) fn is_at_end(&mut self) -> bool {
        self.skip_space();
        self.rest.is_empty()
    }

    fn skip_space(&mut self) {
        while let Some((b' ' | b'\n' | b'\r' | b'\t', after)) = self.rest.split_first() {
            self.rest = after;
        }
    }

    fn take(&mut self, byte: u8) -> bool {
        match self.rest.split_first() {
            Some((first, after)) if *first == byte => {
                self.rest = after;
                true
            }
            _ => false,
        }
    }

    fn word(&mut self, word: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(word)?;
        Some(())
    }

    #[inline(always)]
    fn text(&mut self) -> Option<Text<'a>> {
        let inside = self.rest.strip_prefix(b"\"")?;
        let (text, after) = Text::read(inside)?;
        self.rest = after;
        Some(text)
    }

    fn number(&mut self) -> Option<&'a [u8]> {
        let start = self.rest;
        self.take(b'-');
        // JSON allows no digits after a leading zero.
        if !self.take(b'0') {
            self.digits()?;
        }
        if self.take(b'.') {
            self.digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _ = self.take(b'+') || self.take(b'-');
            self.digits()?;
        }
        start.get(..start.len() - self.rest.len())
    }

    /// Reads one or more digits.
    fn digits(&mut self) -> Option<()> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.rest = self.rest.get(count..)?;
        (count > 0).then_some(())
    }
}
