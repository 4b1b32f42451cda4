//! Resolves the escapes of JSON strings, so that a search finds a text however a serializer wrote it.

/// Returns `bytes` with their valid escapes resolved; `None` if they have no backslash.
pub(super) fn unescaped(mut bytes: &[u8]) -> Option<Vec<u8>> {
    if !bytes.contains(&b'\\') {
        return None;
    }
    let mut plain = Vec::with_capacity(bytes.len());
    while let Some(at) = bytes.iter().position(|byte| *byte == b'\\') {
        let (character, length) = escape(&bytes[at..]).unwrap_or(('\\', 1));
        plain.extend(&bytes[..at]);
        plain.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
        bytes = &bytes[at + length..];
    }
    plain.extend(bytes);
    Some(plain)
}

/// Returns the character and the length of the escape that `bytes` begin with.
fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    if let Some(at) = br#""\/bfnrt"#.iter().position(|letter| Some(letter) == bytes.get(1)) {
        return Some((char::from(b"\"\\/\x08\x0c\n\r\t"[at]), 2));
    }
    let units = bytes.as_chunks::<6>().0.iter().map_while(|unit| {
        let mut digits = unit.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |unit: u16, digit| {
            Some(unit << 4 | char::from(*digit).to_digit(16)? as u16)
        })
    });
    let character = char::decode_utf16(units).next()?.ok()?;
    Some((character, 6 * character.len_utf16()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_escapes_are_resolved_once_and_others_stay() {
        for (written, plain) in [
            (r"Z\u00fc\u00DCrich \ud83d\ude00", "ZüÜrich 😀"),
            (r#"a\/b \"c\"\n"#, "a/b \"c\"\n"),
            (r"\\u00fc", r"\u00fc"),
            (r"\ud83d \u+0fc \x \u00f\", r"\ud83d \u+0fc \x \u00f\"),
        ] {
            assert_eq!(unescaped(written.as_bytes()).unwrap(), plain.as_bytes());
        }
    }
}
