//! Streaming zstd for exports and imports. Each step runs on Node's thread pool.

use std::io;
use std::sync::Arc;

use napi::Result;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::Error;
use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, InBuffer, Operation, OutBuffer};

use crate::convert::to_js;
use crate::work::{AsyncWork, Work};

/// The maximum output of one step.
const OUTPUT_BYTES: usize = 256 << 10;
const LEVEL: i32 = 3;
/// The largest window that the `zstd` command produces, with `--long=31`. Decoding a file allocates only the
/// window that the file uses.
const WINDOW_LOG_MAX: u32 = 31;

enum Codec {
    Encoder(Encoder<'static>),
    Decoder(Decoder<'static>),
}

struct Stream {
    codec: Codec,
    /// Input that zstd has not taken yet.
    input: Vec<u8>,
    /// Whether the input so far ends with a whole frame.
    is_between_frames: bool,
    /// Whether the last step filled its output, in which case zstd may hold more.
    was_full: bool,
}

impl Stream {
    fn new(compresses: bool) -> io::Result<Self> {
        let codec = if compresses {
            let mut encoder = Encoder::new(LEVEL)?;
            encoder.set_parameter(CParameter::ChecksumFlag(true))?;
            Codec::Encoder(encoder)
        } else {
            let mut decoder = Decoder::new()?;
            decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))?;
            Codec::Decoder(decoder)
        };
        Ok(Self { codec, input: Vec::new(), is_between_frames: false, was_full: false })
    }

    /// Converts input until it is used up or the output is full. Returns whether there may be more output.
    fn convert(&mut self, output: &mut Vec<u8>, is_last: bool) -> io::Result<bool> {
        let (mut from, mut to) = (InBuffer::around(&self.input), OutBuffer::around(output));
        while (self.was_full || from.pos() < self.input.len()) && to.pos() < to.capacity() {
            let before = (from.pos(), to.pos());
            let wanted = match &mut self.codec {
                Codec::Encoder(encoder) => encoder.run(&mut from, &mut to)?,
                Codec::Decoder(decoder) => decoder.run(&mut from, &mut to)?,
            };
            if (from.pos(), to.pos()) != before {
                self.is_between_frames = wanted == 0;
            }
            self.was_full = to.pos() == to.capacity();
        }
        let taken = from.pos();
        self.input.drain(..taken);
        if self.was_full || !is_last {
            return Ok(self.was_full);
        }
        let left = match &mut self.codec {
            Codec::Encoder(encoder) => encoder.finish(&mut to, self.is_between_frames)?,
            Codec::Decoder(decoder) => decoder.finish(&mut to, self.is_between_frames)?,
        };
        Ok(left > 0)
    }
}

/// The output of a step, and whether there may be more.
type StepOutput = (Vec<u8>, io::Result<bool>);

/// The result of a step.
#[napi(object)]
pub struct NativeZstdStep {
    /// The bytes that this step produced.
    pub output: Buffer,
    /// Whether the next step, without input, may have more output.
    pub has_more: bool,
    /// Why the data after this output cannot be converted.
    pub problem: Option<String>,
}

/// A zstd compression or decompression. Its steps must not overlap.
#[napi]
pub struct NativeZstd {
    stream: Option<Arc<Mutex<Stream>>>,
}

#[napi]
impl NativeZstd {
    /// Begins a compression, or a decompression.
    #[napi(catch_unwind, constructor)]
    pub fn new(compresses: bool) -> Result<Self> {
        let stream =
            Stream::new(compresses).map_err(|error| to_js(&Error::io("zstd".as_ref(), &error)))?;
        Ok(Self { stream: Some(Arc::new(Mutex::new(stream))) })
    }

    /// Takes more input, and converts some of it. `is_last` means that no more input follows. While the result
    /// has `has_more`, call it again with empty input.
    #[napi(catch_unwind)]
    pub fn step(&self, input: &[u8], is_last: bool) -> AsyncWork<StepOutput, NativeZstdStep> {
        let (stream, input) = (self.stream.clone(), input.to_vec());
        let step = move || {
            let stream = stream.ok_or(Error::Closed)?;
            let (mut stream, mut output) = (stream.lock(), Vec::with_capacity(OUTPUT_BYTES));
            stream.input.extend(input);
            let has_more = stream.convert(&mut output, is_last);
            output.shrink_to_fit();
            Ok((output, has_more))
        };
        Work::start(step, |(output, has_more)| NativeZstdStep {
            output: output.into(),
            has_more: matches!(has_more, Ok(true)),
            problem: has_more.err().map(|error| error.to_string()),
        })
    }

    /// Frees the stream's memory, which the garbage collector does not account for.
    #[napi(catch_unwind)]
    pub fn close(&mut self) {
        self.stream = None;
    }
}
