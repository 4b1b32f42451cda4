//! How users read and write a key, which is any bytes.
//!
//! A key is written as itself if it is printable UTF-8, and otherwise as `0x` and its bytes in hexadecimal. So is a text
//! that has that form, so that no two keys are written alike.

use std::fmt::Write;

use crate::group::Part;

/// Returns the bytes of a key that is written as `0x` and pairs of hexadecimal digits; `None` for any other text.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x").filter(|digits| !digits.is_empty())?;
    let (pairs, rest) = digits.as_bytes().as_chunks::<2>();
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let bytes = pairs
        .iter()
        .map(|[high, low]| Some(digit(*high)? * 16 + digit(*low)?));
    rest.is_empty().then(|| bytes.collect())?
}

/// Returns the key that a user has written.
pub fn parse(text: &str) -> Vec<u8> {
    from_hex(text).unwrap_or_else(|| text.as_bytes().to_vec())
}

/// Returns whether a filter selects a key. It also takes `0x` text literally, since records are printed so.
pub fn selects(text: &str, key: &[u8]) -> bool {
    text.as_bytes() == key
        || (text.len() == 2 + 2 * key.len() && from_hex(text).is_some_and(|bytes| bytes == key))
}

/// Returns whether a character cannot be seen or retyped: a control, a space other than U+0020, or a mark without width.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || (c.is_whitespace() && c != ' ')
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Returns a key as text, unless it is written in hexadecimal.
pub fn as_text(key: &[u8]) -> Option<&str> {
    let text = str::from_utf8(key).ok()?;
    let is_printable = !text.contains(is_invisible);
    (is_printable && from_hex(text).is_none()).then_some(text)
}

fn hex(key: &[u8]) -> String {
    key.iter().fold("0x".to_owned(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Returns the text that [`parse`] reads as this key.
pub fn word(key: &[u8]) -> String {
    as_text(key).map_or_else(|| hex(key), str::to_owned)
}

/// Returns a key for a sentence: text in quotes, or hexadecimal. Only a key that is too long for a brake is cut.
pub fn quoted(key: &[u8]) -> String {
    let more = if key.len() > Part::KEY_BYTES_MAX {
        "…"
    } else {
        ""
    };
    match as_text(key) {
        Some(text) => {
            let start = &text[..text.floor_char_boundary(Part::KEY_BYTES_MAX)];
            format!("\"{}\"{more}", start.replace('\\', "\\\\").replace('"', "\\\""))
        }
        None => hex(&key[..key.len().min(Part::KEY_BYTES_MAX)]) + more,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_key_is_text_only_if_that_is_printable_and_cannot_be_misread() {
        for (key, expected) in [
            (&b"acme"[..], "\"acme\""),
            (b"", "\"\""),
            (
                "z\u{fc}rich \u{e19}\u{e49}\u{e33}".as_bytes(),
                "\"z\u{fc}rich \u{e19}\u{e49}\u{e33}\"",
            ),
            (br#"{"a":'\'}"#, r#""{\"a\":'\\'}""#),
            (&1_000_i64.to_be_bytes(), "0x00000000000003e8"),
            (&7_i32.to_be_bytes(), "0x00000007"),
            (b"a\n", "0x610a"),
            ("a\u{202e}".as_bytes(), "0x61e280ae"),
            (b"0xAb", "0x30784162"),
            (b"0xabc", "\"0xabc\""),
            (b"0x+1", "\"0x+1\""),
            (b"0x", "\"0x\""),
        ] {
            assert_eq!(quoted(key), expected);
            assert_eq!(parse(&word(key)), key);
            assert!(selects(&word(key), key));
        }
        assert!(selects("0xab", b"0xab") && !selects("0xab", b"ab"));
    }

    #[test]
    fn only_a_key_that_cannot_have_a_brake_is_cut() {
        let longest = "a".repeat(Part::KEY_BYTES_MAX);
        assert_eq!(quoted(longest.as_bytes()), format!("\"{longest}\""));
        assert_eq!(
            quoted("€".repeat(99).as_bytes()),
            format!("\"{}\"…", "€".repeat(85))
        );
    }

    proptest! {
        #[test]
        fn any_key_is_read_as_it_is_written(bytes in any::<Vec<u8>>(), text in "(0x)?[0-9a-gA-F ]{0,6}") {
            prop_assert_eq!(parse(&word(&bytes)), bytes);
            prop_assert_eq!(parse(&word(text.as_bytes())), text.as_bytes());
        }
    }
}
