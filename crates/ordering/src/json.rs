//! Finds one field of a JSON document in a single pass.
//!
//! It accepts more than RFC 8259, since a record that it rejects loses its order although the application may
//! read it. Any word counts as a number, such as Python's `NaN`. A string need not be UTF-8. In containers off
//! the path, only quotes and brackets must match.

use std::borrow::Cow;

use crate::{DOCUMENT_BYTES_MAX, Missing, NESTING_MAX, PATH_STEPS_MAX, without_prefix};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// What a path leads to.
enum Found<'a> {
    Nothing,
    Container,
    /// With its escapes, without its quotes.
    String(&'a [u8]),
    Word(&'a [u8]),
}

/// Returns the field at `path`: a string unescaped, and a number or boolean as written.
pub(crate) fn field<'a>(document: &'a [u8], path: &[String]) -> Result<Cow<'a, [u8]>, Missing> {
    let mut scanner = Scanner {
        rest: document.strip_prefix(BYTE_ORDER_MARK).unwrap_or(document),
    };
    if !matches!(scanner.peek(), Some(b'{' | b'[')) {
        return Err(Missing::Malformed);
    }
    let found = scanner.value(path, 0)?;
    if scanner.peek().is_some() {
        return Err(Missing::Malformed);
    }
    match found {
        Found::Nothing => Err(Missing::NoField),
        Found::Container => Err(Missing::Container),
        Found::Word(b"null") => Err(Missing::Null),
        Found::Word(word) => Ok(Cow::Borrowed(word)),
        Found::String(escaped) => unescape(escaped).ok_or(Missing::Malformed),
    }
}

/// A string, number or boolean of a JSON document.
#[derive(Clone, Copy, Debug)]
pub struct JsonField<'a> {
    /// The unescaped tokens of its pointer.
    pub path: &'a [String],
    /// What a [`crate::Source`] with that path extracts.
    pub value: &'a [u8],
    /// Whether it is in quotes.
    pub is_string: bool,
}

/// Visits the fields of a key or value that a [`crate::Source`] can extract, in the order of the document.
/// Returns false if the bytes are no such document; the fields that were visited do not count then.
pub fn visit_json_fields(bytes: &[u8], visit: &mut dyn FnMut(JsonField<'_>)) -> bool {
    let document = without_prefix(bytes);
    let mut scanner = Scanner {
        rest: document.strip_prefix(BYTE_ORDER_MARK).unwrap_or(document),
    };
    bytes.len() <= DOCUMENT_BYTES_MAX
        && matches!(scanner.peek(), Some(b'{' | b'['))
        && scanner.visit_members(&mut Vec::new(), visit).is_ok()
        && scanner.peek().is_none()
}

struct Scanner<'a> {
    rest: &'a [u8],
}

impl<'a> Scanner<'a> {
    /// Skips white space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied()
    }

    /// Consumes `byte` if it is next.
    #[inline]
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        if is_next {
            self.rest = &self.rest[1..];
        }
        is_next
    }

    #[inline]
    fn require(&mut self, byte: u8) -> Result<(), Missing> {
        self.accept(byte).then_some(()).ok_or(Missing::Malformed)
    }

    /// Consumes a value within `depth` containers, and returns what `path` leads to in it. Recurses only along
    /// the path.
    fn value(&mut self, path: &[String], depth: usize) -> Result<Found<'a>, Missing> {
        let Some((token, further)) = path.split_first() else {
            return self.whole_value(depth);
        };
        let (close, wanted_index) = if self.accept(b'{') {
            (b'}', None)
        } else if self.accept(b'[') {
            (b']', array_index(token))
        } else {
            return self.whole_value(depth).map(|_| Found::Nothing);
        };
        let mut found = Found::Nothing;
        let mut index = 0;
        while !self.accept(close) {
            if index > 0 {
                self.require(b',')?;
            }
            let is_wanted = match close {
                b'}' => self.name_is(token.as_bytes())?,
                _ => wanted_index == Some(index),
            };
            if is_wanted {
                found = self.value(further, depth + 1)?;
            } else {
                self.whole_value(depth + 1)?;
            }
            index += 1;
        }
        Ok(found)
    }

    /// Consumes the object or array whose bracket is next, and visits the fields below it.
    fn visit_members(
        &mut self,
        path: &mut Vec<String>,
        visit: &mut dyn FnMut(JsonField<'_>),
    ) -> Result<(), Missing> {
        let is_object = self.accept(b'{');
        if !is_object {
            self.require(b'[')?;
        }
        let mut index = 0_usize;
        while !self.accept(if is_object { b'}' } else { b']' }) {
            if index > 0 {
                self.require(b',')?;
            }
            let token = if is_object {
                self.require(b'"')?;
                let name = self.rest_of_string()?;
                self.require(b':')?;
                unescape(name).and_then(|name| String::from_utf8(name.into_owned()).ok())
            } else {
                Some(index.to_string())
            };
            if let Some(token) = token {
                path.push(token);
                let visited = self.visit_value(path, visit);
                path.pop();
                visited?;
            } else {
                self.whole_value(path.len() + 1)?;
            }
            index += 1;
        }
        Ok(())
    }

    fn visit_value(
        &mut self,
        path: &mut Vec<String>,
        visit: &mut dyn FnMut(JsonField<'_>),
    ) -> Result<(), Missing> {
        if matches!(self.peek(), Some(b'{' | b'[')) && path.len() < PATH_STEPS_MAX {
            let start = self.rest;
            if self.visit_members(path, visit).is_ok() {
                return Ok(());
            }
            // The fields beside a malformed container can still be extracted.
            self.rest = start;
        }
        let (value, is_string) = match self.whole_value(path.len())? {
            Found::Nothing | Found::Container | Found::Word(b"null") => (None, false),
            Found::Word(word) => (Some(Cow::Borrowed(word)), false),
            Found::String(escaped) => (unescape(escaped), true),
        };
        if let Some(value) = &value {
            visit(JsonField {
                path,
                value,
                is_string,
            });
        }
        Ok(())
    }

    /// Consumes a member's name and the colon.
    fn name_is(&mut self, wanted: &[u8]) -> Result<bool, Missing> {
        self.require(b'"')?;
        let name = self.rest_of_string()?;
        self.require(b':')?;
        let may_match = name.first() == wanted.first() || name.first() == Some(&b'\\');
        Ok(may_match && unescape(name).as_deref() == Some(wanted))
    }

    fn whole_value(&mut self, depth: usize) -> Result<Found<'a>, Missing> {
        if self.accept(b'"') {
            return self.rest_of_string().map(Found::String);
        }
        if let [b'{' | b'[', ..] = self.rest {
            return self.skip_container(depth).map(|()| Found::Container);
        }
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let (word, rest) = self
            .rest
            .split_at(self.rest.iter().take_while(is_in_word).count());
        self.rest = rest;
        (!word.is_empty())
            .then_some(Found::Word(word))
            .ok_or(Missing::Malformed)
    }

    /// Consumes the object or array whose bracket is next.
    fn skip_container(&mut self, outer_depth: usize) -> Result<(), Missing> {
        let mut depth = outer_depth;
        // A bit for each open container, set for an object. The innermost is the lowest.
        let mut objects = 0_u128;
        while let Some(&byte) = self.rest.split_off_first() {
            match byte {
                b'"' => {
                    self.rest_of_string()?;
                }
                b'{' | b'[' if depth >= NESTING_MAX => return Err(Missing::TooDeep),
                b'{' | b'[' => {
                    depth += 1;
                    objects = (objects << 1) | u128::from(byte == b'{');
                }
                b'}' | b']' if (objects & 1 == 1) != (byte == b'}') => break,
                b'}' | b']' if depth == outer_depth + 1 => return Ok(()),
                b'}' | b']' => {
                    depth -= 1;
                    objects >>= 1;
                }
                _ => {}
            }
        }
        Err(Missing::Malformed)
    }

    /// Consumes a string whose opening quote is consumed, and returns what is between the quotes.
    #[inline]
    fn rest_of_string(&mut self) -> Result<&'a [u8], Missing> {
        let bytes = self.rest;
        let mut at = 0;
        loop {
            at += bytes
                .get(at..)
                .and_then(find_quote_or_backslash)
                .ok_or(Missing::Malformed)?;
            if bytes[at] == b'"' {
                self.rest = &bytes[at + 1..];
                return Ok(&bytes[..at]);
            }
            at += 2;
        }
    }
}

/// Searches eight bytes at a time, since most of a document is strings.
#[inline]
fn find_quote_or_backslash(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // The lowest bit of the result is in the first byte of `word` that equals `byte`.
    let marks = |word: u64, byte: u8| {
        let difference = word ^ (ONES * u64::from(byte));
        difference.wrapping_sub(ONES) & !difference & (ONES << 7)
    };
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found = marks(word, b'"') | marks(word, b'\\');
        if found != 0 {
            return Some(8 * index + found.trailing_zeros() as usize / 8);
        }
    }
    let in_tail = tail.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
    Some(8 * words.len() + in_tail)
}

/// Parses an index as RFC 6901 writes it: without a sign or leading zeros.
fn array_index(token: &str) -> Option<usize> {
    token
        .parse()
        .ok()
        .filter(|_| token == "0" || !token.starts_with(['0', '+']))
}

/// Resolves the escapes of a string; `None` if one is invalid. A lone surrogate becomes U+FFFD.
fn unescape(mut rest: &[u8]) -> Option<Cow<'_, [u8]>> {
    if !rest.contains(&b'\\') {
        return Some(Cow::Borrowed(rest));
    }
    let mut text = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        for character in char::decode_utf16(std::iter::from_fn(|| take_code_unit(&mut rest)).fuse()) {
            let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
            text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        match rest.split_off_first() {
            Some(b'\\') => text.push(match *rest.split_off_first()? {
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                itself @ (b'"' | b'\\' | b'/') => itself,
                _ => return None,
            }),
            plain => text.extend(plain),
        }
    }
    Some(Cow::Owned(text))
}

/// Consumes a `\u` escape with its four hexadecimal digits, if that is next.
fn take_code_unit(rest: &mut &[u8]) -> Option<u16> {
    let (digits, after) = rest.strip_prefix(b"\\u")?.split_first_chunk::<4>()?;
    let mut unit = 0;
    for digit in digits {
        unit = (unit << 4) | char::from(*digit).to_digit(16)? as u16;
    }
    *rest = after;
    Some(unit)
}
