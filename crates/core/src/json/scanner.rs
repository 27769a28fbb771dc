//! Reads JSON value by value. It uses no recursion, because stored JSON may be nested to any depth.
//!
//! Each method returns `None` if the bytes are not JSON. They have to be UTF-8.
#![expect(
    clippy::inline_always,
    reason = "a token that is returned through memory stalls its reader"
)]

use smallvec::SmallVec;

use super::text::Text;

/// The beginning of a value. Objects and arrays are open then, everything else is read to its end.
#[derive(Debug, Clone, Copy)]
pub(super) enum Begun<'a> {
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

    /// Begins the next value.
    #[inline(always)]
    pub(super) fn begin(&mut self) -> Option<Begun<'a>> {
        self.skip_space();
        let (first, after) = self.rest.split_first()?;
        match first {
            b'{' => {
                self.rest = after;
                Some(Begun::Object)
            }
            b'[' => {
                self.rest = after;
                Some(Begun::Array)
            }
            b'"' => self.text().map(Begun::Text),
            b't' => self.word(b"true").map(|()| Begun::True),
            b'f' => self.word(b"false").map(|()| Begun::False),
            b'n' => self.word(b"null").map(|()| Begun::Null),
            _ => self.number().map(Begun::Number),
        }
    }

    /// Whether an open object has another member, or an open array another item. Otherwise it is
    /// closed by the bracket `end`. `is_first` says that nothing was read since it began.
    #[inline]
    pub(super) fn has_next(&mut self, end: u8, is_first: bool) -> Option<bool> {
        self.skip_space();
        if self.take(end) {
            return Some(false);
        }
        (is_first || self.take(b',')).then_some(true)
    }

    /// Reads the key of an object's next member, whose value can be begun then.
    #[inline(always)]
    pub(super) fn key(&mut self) -> Option<Text<'a>> {
        self.skip_space();
        let key = self.text()?;
        self.skip_space();
        self.take(b':').then_some(key)
    }

    /// Reads the rest of a value that has begun.
    pub(super) fn finish(&mut self, begun: Begun<'a>) -> Option<()> {
        // The brackets that close the open values.
        let mut ends: SmallVec<[u8; 32]> = SmallVec::new();
        let mut next = begun;
        loop {
            match next {
                Begun::Object => ends.push(b'}'),
                Begun::Array => ends.push(b']'),
                _ => {}
            }
            let mut is_first = matches!(next, Begun::Object | Begun::Array);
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

    /// Reads the next value, whatever it is.
    #[inline]
    pub(super) fn skip(&mut self) -> Option<()> {
        if self.rest.first() == Some(&b'"') {
            return self.text().map(drop);
        }
        match self.begin()? {
            open @ (Begun::Object | Begun::Array) => self.finish(open),
            _ => Some(()),
        }
    }

    /// Reads the rest of a value that has begun. `each` reads the rest of it if it is an object, or of every
    /// object among its items if it is an array. Arrays within arrays are searched in the same loop.
    pub(super) fn each_object(
        &mut self,
        mut value: Begun<'a>,
        mut each: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let mut open = 0_usize;
        loop {
            let mut is_first = matches!(value, Begun::Array);
            open += usize::from(is_first);
            if let Begun::Object = value {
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
        // A zero stands alone.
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
