//! Rewrites a pattern from RE2's syntax, which Kafka and Go use, to that of the `regex` crate.
//!
//! | RE2 | differs because `regex` |
//! |---|---|
//! | `\Q..\E`, `\101` | has no quoting, and no octal codes by default |
//! | `\pL`, `\p{^Lu}` | is built without Unicode's tables |
//! | `\w`, `\d`, `\b` | gives them Unicode's meaning |
//! | `[\w-.]`, `[a[b]`, `[a&&b]` | nests classes and has operators in them |
//! | `a{`, `a{,2}` | rejects a brace that begins no repetition |
//!
//! What is not understood here is copied, and rejected when it is compiled.

/// What a pattern is matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// They are ASCII, so a Unicode class needs only those of its members that a name can have.
    TopicNames,
    /// They can have any character, so Unicode's classes are left to `regex`.
    GroupIds,
}

/// A class member that no topic name has: a class cannot be empty.
const NOTHING: &str = r"\x00";

/// Unicode's categories, and its most used scripts, that have no character of a topic name.
const CLASSES_OUTSIDE_NAMES: &str = "C Cc Cf Co Cs Lm Lo Lt M Mc Me Mn Nl No Pe Pf Pi Ps S Sc Sk Sm So Z Zl Zp Zs \
    Arabic Armenian Bengali Cyrillic Devanagari Georgian Greek Han Hangul Hebrew Hiragana Inherited Katakana Tamil Thai";

/// One member of a class, or one escape outside a class, in the syntax of `regex`.
enum Item {
    Char(String),
    Class(String),
}

/// Returns a pattern for the `regex` crate that matches the same subjects.
pub(crate) fn translate(pattern: &str, subject: Subject) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out.push_str(&regex::escape(text));
            rest = after;
            continue;
        }
        rest = &rest[next.len_utf8()..];
        match next {
            '\\' if eat(&mut rest, 'b') => out.push_str(r"(?-u:\b)"),
            '\\' if eat(&mut rest, 'B') => out.push_str(r"(?-u:\B)"),
            '\\' => {
                let (Item::Char(text) | Item::Class(text)) = escape(&mut rest, subject);
                out.push_str(&text);
            }
            '[' => class(&mut rest, subject, &mut out),
            '{' if !is_repetition(rest) => out.push_str(r"\{"),
            _ => out.push(next),
        }
    }
    out
}

/// Returns whether the text after a `{` begins with `n}`, `n,}` or `n,m}`.
fn is_repetition(rest: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let after_min = rest.trim_start_matches(is_digit);
    let after_max = after_min
        .strip_prefix(',')
        .map(|max| max.trim_start_matches(is_digit));
    after_min.len() < rest.len() && after_max.unwrap_or(after_min).starts_with('}')
}

/// Removes `prefix` from the front of `rest`, and returns whether it was there.
fn eat(rest: &mut &str, prefix: char) -> bool {
    let after = rest.strip_prefix(prefix);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

/// Takes the text in braces at the front of `rest`, or else `count` characters.
fn argument<'a>(rest: &mut &'a str, count: usize) -> &'a str {
    let text = *rest;
    let braced = text.strip_prefix('{').and_then(|inner| inner.split_once('}'));
    let end = text.char_indices().nth(count).map_or(text.len(), |(at, _)| at);
    let (argument, after) = braced.unwrap_or_else(|| text.split_at(end));
    *rest = after;
    argument
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str, subject: Subject) -> Item {
    let text = *rest;
    let octal = text
        .bytes()
        .take(3)
        .take_while(|digit| (b'0'..=b'7').contains(digit));
    let (digits, after) = text.split_at(octal.count());
    // A single digit other than 0 would be a backreference.
    if let Ok(code) = u32::from_str_radix(digits, 8)
        && (digits.len() > 1 || code == 0)
    {
        *rest = after;
        return Item::Char(format!(r"\x{{{code:x}}}"));
    }
    let Some(letter) = text.chars().next() else {
        return Item::Char(r"\".to_owned());
    };
    *rest = &text[letter.len_utf8()..];
    let set = |is_negated: bool, members: &str| {
        Item::Class(format!("[{}{members}]", if is_negated { "^" } else { "" }))
    };
    match letter {
        'd' | 'D' => set(letter == 'D', "0-9"),
        'w' | 'W' => set(letter == 'W', "0-9A-Za-z_"),
        's' | 'S' => set(letter == 'S', r"\t\n\f\r\x20"),
        'p' | 'P' => {
            let mut name = argument(rest, 1);
            let is_negated = (letter == 'P') != eat(&mut name, '^');
            match members_of(name).filter(|_| subject == Subject::TopicNames) {
                Some(members) => set(is_negated, members),
                None => Item::Class(format!(r"\{}", &text[..text.len() - rest.len()])),
            }
        }
        'x' => Item::Char(format!(r"\x{{{}}}", argument(rest, 2))),
        _ if letter.is_alphanumeric() => Item::Char(format!(r"\{letter}")),
        _ => literal(letter),
    }
}

fn literal(char: char) -> Item {
    Item::Char(regex::escape(char.encode_utf8(&mut [0; 4])))
}

/// Returns the characters of topic names that are in a Unicode class, or `None` if the class is unknown.
fn members_of(class: &str) -> Option<&'static str> {
    Some(match class {
        "Any" => r"\x00-\x7f",
        "L" | "Latin" => "A-Za-z",
        "Lu" => "A-Z",
        "Ll" => "a-z",
        "N" | "Nd" => "0-9",
        "P" => r"._\-",
        "Pc" => "_",
        "Pd" => r"\-",
        "Po" => ".",
        "Common" => r"0-9._\-",
        _ if CLASSES_OUTSIDE_NAMES.split(' ').any(|name| name == class) => NOTHING,
        _ => return None,
    })
}

/// Translates a class from after its `[` to its `]`.
fn class(rest: &mut &str, subject: Subject, out: &mut String) {
    out.push_str(if eat(rest, '^') { "[^" } else { "[" });
    // A `]` in first place is a member.
    while let Some(item) = member(rest, subject) {
        let (Item::Char(text) | Item::Class(text)) = &item;
        out.push_str(text);
        if matches!(item, Item::Char(_)) && !rest.starts_with("-]") && eat(rest, '-') {
            match member(rest, subject) {
                Some(Item::Char(last)) => out.push_str(&format!("-{last}")),
                // No range ends with a class, here or in `regex`.
                Some(Item::Class(_)) | None => out.push_str(r"-\d"),
            }
        }
        if eat(rest, ']') {
            out.push(']');
            return;
        }
    }
}

fn member(rest: &mut &str, subject: Subject) -> Option<Item> {
    let text = *rest;
    if let Some((name, after)) = text.strip_prefix("[:").and_then(|inner| inner.split_once(":]")) {
        *rest = after;
        return Some(Item::Class(format!("[:{name}:]")));
    }
    let next = text.chars().next()?;
    *rest = &text[next.len_utf8()..];
    Some(if next == '\\' {
        escape(rest, subject)
    } else {
        literal(next)
    })
}

#[cfg(test)]
mod tests {
    use regex::Regex;

    use super::{Subject, translate};

    #[test]
    fn patterns_match_what_they_match_in_re2() {
        for (pattern, matching, other) in [
            (r"\Qa.b\E-.*", "a.b-1", "axb-1"),
            (r"x\Q.[", "x.[", "xa["),
            (r"\Qab\E+", "abb", "abab"),
            (r"a\\Q", r"a\Q", "a"),
            (r"\pL+", "Orders", "orders1"),
            (r"\p{Lu}\PL\p{^N}", "A1b", "A11"),
            (r"(?i)\p{Lu}", "a", "1"),
            (r"[\p{Han}\pN]+", "12", "a"),
            (r"[^\pL\d]", ".", "7"),
            (r"\P{Greek}", "a", ""),
            (r"[\w-.]{1,249}", "a-b.c_1", "a/b"),
            (r"[a-c-x]", "-", "d"),
            (r"[a[b]", "[", "c"),
            (r"[a&&b]", "a", "c"),
            (r"[]a-]", "-", "b"),
            (r"[--.]", ".", "a"),
            (r"[[:alpha:]-]+", "a-b", "1"),
            (r"a{2}b{1,}c{,2}", "aabbc{,2}", "aabbcc"),
            (r"\101\x42\x{43}\_\.", "ABC_.", "ABC_x"),
            (r"\A(?P<env>dev|prod)\b.*\z", "dev.a", "device"),
        ] {
            let regex =
                Regex::new(&format!("^(?:{})$", translate(pattern, Subject::TopicNames))).expect(pattern);
            assert!(regex.is_match(matching) && !regex.is_match(other), "{pattern}");
        }
    }

    #[test]
    fn a_unicode_class_is_not_narrowed_for_group_ids() {
        assert_eq!(translate(r"\pL", Subject::GroupIds), r"\pL");
    }

    #[test]
    fn what_re2_rejects_is_rejected() {
        for pattern in [
            r"a\E",
            r"\p{Nothing}",
            r"\p{L",
            r"\p",
            r"[\Qa\E]",
            r"[a-\d]",
            "[b-a]",
            "[a",
            "[]",
            "[a-",
            r"a\",
            r"(a)\1",
        ] {
            assert!(
                Regex::new(&translate(pattern, Subject::TopicNames)).is_err(),
                "{pattern}"
            );
        }
    }
}
