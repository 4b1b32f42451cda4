//! Turns a stream into UTF-8 without a byte order mark. Bytes pass unchanged unless their encoding is known.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Enough for every mark, and for two characters of UTF-16.
const HEAD_BYTES: usize = 4;

/// The first bytes of files that are not text that can be decoded, and what to do about each.
const FOREIGN: [(&[u8], &str); 5] = [
    (b"\xff\xfe\0\0", "it is UTF-32; save it as UTF-8"),
    (b"\0\0\xfe\xff", "it is UTF-32; save it as UTF-8"),
    (b"\x1f\x8b\x08", "it is compressed; pipe it through `gzip -dc`"),
    (
        b"PK\x03\x04",
        "it is a workbook or a ZIP archive; export it as CSV",
    ),
    (b"\xd0\xcf\x11\xe0", "it is an Excel workbook; export it as CSV"),
];

/// Parses the value of `--encoding`.
pub(crate) fn encoding(label: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(label.replace("latin-", "latin").as_bytes())
        .ok_or_else(|| "expected an encoding such as utf-8, utf-16le, windows-1252 or shift_jis".to_owned())
}

/// A decoded stream. It never waits for more input than it needs, so it can follow a pipe.
pub(crate) struct Decoded<R> {
    source: R,
    /// What was read to find the encoding, and is not yet decoded.
    head: Vec<u8>,
    /// `None` passes bytes as they are.
    decoder: Option<Decoder>,
    /// Whether a lone CR ends a line; `None` until a line end has been seen.
    ends_in_cr: Option<bool>,
    /// Whether a line end inside quotation marks is a part of a cell.
    is_table: bool,
    buffer: Vec<u8>,
    consumed: usize,
    is_at_end: bool,
}

impl<R: BufRead> Decoded<R> {
    /// Finds the encoding: by the byte order mark, else `given`, else UTF-16 if it looks like that.
    pub(crate) fn new(mut source: R, given: Option<&'static Encoding>) -> io::Result<Decoded<R>> {
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES && !head.contains(&b'\n') {
            if Read::take(&mut source, 1).read_to_end(&mut head)? == 0 {
                break;
            }
        }
        if let Some((_, why)) = FOREIGN.iter().find(|(mark, _)| head.starts_with(mark)) {
            return Err(io::Error::other(*why));
        }
        let unmarked = given.unwrap_or(match head[..] {
            [b' '..=b'~', 0, b' '..=b'~', 0] => UTF_16LE,
            [0, b' '..=b'~', 0, b' '..=b'~'] => UTF_16BE,
            _ => UTF_8,
        });
        let (encoding, mark) = Encoding::for_bom(&head).unwrap_or((unmarked, 0));
        head.drain(..mark);
        Ok(Decoded {
            source,
            head,
            decoder: (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling()),
            ends_in_cr: None,
            is_table: false,
            buffer: Vec::new(),
            consumed: 0,
            is_at_end: false,
        })
    }

    /// Finds the line ends as in CSV, whose rows may end in CR although a cell or the last line has an LF.
    pub(crate) fn for_table(self) -> Decoded<R> {
        Decoded {
            is_table: true,
            ..self
        }
    }

    fn refill(&mut self) -> io::Result<()> {
        let mut input = std::mem::take(&mut self.head);
        // A whole line is passed on at once: the next may not be written yet.
        if !input.contains(&b'\n') {
            let more = self.source.fill_buf()?;
            let read = more.len();
            input.extend_from_slice(more);
            self.source.consume(read);
            self.is_at_end = read == 0;
        }
        self.consumed = 0;
        if let Some(decoder) = &mut self.decoder {
            let room = decoder.max_utf8_buffer_length_without_replacement(input.len());
            self.buffer.resize(room.unwrap_or(0), 0);
            let (result, _, written) =
                decoder.decode_to_utf8_without_replacement(&input, &mut self.buffer, self.is_at_end);
            self.buffer.truncate(written);
            if result != DecoderResult::InputEmpty {
                let name = decoder.encoding().name();
                return Err(io::Error::other(format!("it is not valid {name} throughout")));
            }
        } else {
            self.buffer = input;
        }
        self.translate_line_ends();
        Ok(())
    }

    /// Turns CR into LF in a stream that begins with a CR inside text and has no LF there, or whose rows end in CR.
    fn translate_line_ends(&mut self) {
        if self.ends_in_cr.is_none() {
            let before_last = &self.buffer[..self.buffer.len().saturating_sub(1)];
            if self.buffer.contains(&b'\n') {
                self.ends_in_cr = Some(self.is_table && rows_end_in_cr(&self.buffer));
            } else if before_last.contains(&b'\r') {
                self.ends_in_cr = Some(true);
            }
        }
        if self.ends_in_cr == Some(true) {
            for at in 0..self.buffer.len() {
                if self.buffer[at] == b'\r' && self.buffer.get(at + 1) != Some(&b'\n') {
                    self.buffer[at] = b'\n';
                }
            }
        }
    }
}

/// Returns whether at least half of the line ends outside quotation marks are bare CRs.
fn rows_end_in_cr(table: &[u8]) -> bool {
    let is_line_end = |byte: &u8| b"\r\n".contains(byte);
    let unquoted = table.split(|byte| *byte == b'"').step_by(2);
    let ends = unquoted.flat_map(|text| text.split(|byte| !is_line_end(byte)));
    let (with_lf, bare): (Vec<_>, Vec<_>) = ends
        .filter(|end| !end.is_empty())
        .partition(|end| end.contains(&b'\n'));
    !bare.is_empty() && bare.len() >= with_lf.len()
}

impl<R: BufRead> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed == self.buffer.len() && !self.is_at_end {
            self.refill()?;
        }
        Ok(&self.buffer[self.consumed..])
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed = (self.consumed + bytes).min(self.buffer.len());
    }
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], given: Option<&str>, chunk: usize) -> io::Result<Vec<u8>> {
        let source = io::BufReader::with_capacity(chunk, bytes);
        let mut text = Vec::new();
        Decoded::new(source, given.map(|label| encoding(label).unwrap()))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn every_encoding_gives_the_same_text_in_chunks_of_any_size() {
        let text = "ab:Größe 🍎\r\nc:d\r\n";
        let marked = format!("\u{feff}{text}");
        let little = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let files: [Vec<u8>; 6] = [
            text.into(),
            marked.clone().into(),
            little(text),
            little(&marked),
            big(text),
            big(&marked),
        ];
        for bytes in files {
            for chunk in [1, 3, 4096] {
                assert_eq!(decode(&bytes, None, chunk).unwrap(), text.as_bytes(), "{bytes:?}");
            }
        }
        assert_eq!(
            decode(b"Gr\xf6\xdfe", Some("latin-1"), 2).unwrap(),
            "Größe".as_bytes()
        );
        assert_eq!(decode(b"Gr\xf6\xdfe", None, 2).unwrap(), b"Gr\xf6\xdfe");
    }

    #[test]
    fn a_lone_cr_ends_lines_only_where_no_lf_does() {
        assert_eq!(decode(b"a:1\rb:2\rc:3\r", None, 99).unwrap(), b"a:1\nb:2\nc:3\n");
        assert_eq!(decode(b"a:1\rb:2\nc:3\n", None, 99).unwrap(), b"a:1\rb:2\nc:3\n");
    }

    #[test]
    fn what_cannot_be_decoded_is_named() {
        for (bytes, why) in [
            (&b"\xff\xfea\0b"[..], "not valid UTF-16LE"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"PK\x03\x04....", "export it as CSV"),
            (b"\x1f\x8b\x08\0", "gzip -dc"),
        ] {
            let error = decode(bytes, None, 99).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
