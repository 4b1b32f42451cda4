//! Turns a stream into UTF-8 without a byte order mark. Bytes pass unchanged unless a mark or a flag names their encoding.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

/// Parses the value of `--encoding`.
pub(crate) fn encoding(label: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(label.replace("latin-", "latin").as_bytes())
        .ok_or_else(|| "expected an encoding such as utf-8, utf-16le, windows-1252 or shift_jis".to_owned())
}

/// A decoded stream.
pub(crate) type Decoded<R> = BufReader<Strict<R>>;

/// Fails where the decoder has replaced malformed bytes.
pub(crate) struct Strict<R> {
    decoder: DecodeReaderBytes<R, Vec<u8>>,
    /// `None` if bytes pass unchanged.
    converts_from: Option<&'static Encoding>,
}

impl<R: Read> Read for Strict<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.decoder.read(into)?;
        let is_replaced = || {
            into[..read]
                .windows(3)
                .any(|bytes| bytes == "\u{fffd}".as_bytes())
        };
        match self.converts_from.filter(|_| is_replaced()) {
            Some(encoding) => Err(io::Error::other(format!(
                "it is not valid {} throughout; save it as UTF-8",
                encoding.name()
            ))),
            None => Ok(read),
        }
    }
}

/// Decodes `source` as its byte order mark says, else as `given`, else not at all.
pub(crate) fn decoded<R: BufRead>(mut source: R, given: Option<&'static Encoding>) -> io::Result<Decoded<R>> {
    let head = source.fill_buf()?;
    let why = match head {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "it is UTF-32; save it as UTF-8",
        [0x1f, 0x8b, 0x08, ..] => "it is compressed; pipe it through `gzip -dc`",
        [b'P', b'K', 3, 4, ..] => "it is a workbook or a ZIP archive; export it as CSV",
        [0xd0, 0xcf, 0x11, 0xe0, ..] => "it is an Excel workbook; export it as CSV",
        [_, 0, _, 0, ..] | [0, _, 0, _, ..] if given.is_none() && Encoding::for_bom(head).is_none() => {
            "it has the zero bytes of UTF-16, and no byte order mark; save it as UTF-8"
        }
        _ => {
            let named = Encoding::for_bom(head).map(|(marked, _)| marked).or(given);
            let converts_from = named.filter(|encoding| *encoding != UTF_8);
            let decoder = DecodeReaderBytesBuilder::new()
                .encoding(converts_from)
                .utf8_passthru(true)
                .strip_bom(true)
                .build(source);
            return Ok(BufReader::new(Strict {
                decoder,
                converts_from,
            }));
        }
    };
    Err(io::Error::other(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], given: Option<&str>, chunk: usize) -> io::Result<Vec<u8>> {
        let source = io::BufReader::with_capacity(chunk, bytes);
        let mut text = Vec::new();
        decoded(source, given.map(|label| encoding(label).unwrap()))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn every_encoding_gives_the_same_text_in_chunks_of_any_size() {
        let text = "ab:Größe 🍎\r\nc:d\r\n";
        let marked = format!("\u{feff}{text}");
        let little = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let files: [(Vec<u8>, _); 5] = [
            (text.into(), None),
            (marked.clone().into(), None),
            (little(text), Some("utf-16le")),
            (little(&marked), None),
            (big(&marked), None),
        ];
        for (bytes, given) in files {
            for chunk in [1, 3, 4096] {
                assert_eq!(
                    decode(&bytes, given, chunk).unwrap(),
                    text.as_bytes(),
                    "{bytes:?}"
                );
            }
        }
        assert_eq!(
            decode(b"Gr\xf6\xdfe", Some("latin-1"), 2).unwrap(),
            "Größe".as_bytes()
        );
        assert_eq!(
            decode(marked.as_bytes(), Some("latin-1"), 9).unwrap(),
            text.as_bytes()
        );
        assert_eq!(decode(b"Gr\xf6\xdfe", None, 2).unwrap(), b"Gr\xf6\xdfe");
    }

    #[test]
    fn what_cannot_be_decoded_is_named() {
        for (bytes, why) in [
            (&b"\xff\xfea\0b"[..], "not valid UTF-16LE"),
            (b"a\0:\x001\0", "no byte order mark"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"PK\x03\x04....", "export it as CSV"),
            (b"\x1f\x8b\x08\0", "gzip -dc"),
        ] {
            let error = decode(bytes, None, 99).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
