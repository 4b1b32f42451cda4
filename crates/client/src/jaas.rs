//! Reads the value of `sasl.jaas.config`: `MODULE FLAG name="value" ...;`. No error has a part of the value.

use std::iter::Peekable;
use std::str::Chars;

const SYNTAX: &str = "expected MODULE required name=\"value\" ...; with a semicolon at the end";

/// Names with their values.
type Options = Vec<(String, String)>;

#[derive(PartialEq)]
enum Token {
    Text(String),
    Equals,
    End,
}

/// Returns the last part of the login module's class name, and its options.
pub(crate) fn parse(text: &str) -> Result<(String, Options), &'static str> {
    let tokens = tokens(text).ok_or(SYNTAX)?;
    let [Token::Text(module), Token::Text(flag), options @ .., Token::End] = &tokens[..] else {
        return Err(SYNTAX);
    };
    if !["required", "requisite", "sufficient", "optional"].contains(&flag.to_lowercase().as_str()) {
        return Err(SYNTAX);
    }
    let options = options.chunks(3).map(|option| match option {
        [Token::Text(name), Token::Equals, Token::Text(value)] => Ok((name.clone(), value.clone())),
        _ => Err(SYNTAX),
    });
    let module = module.rsplit('.').next().unwrap_or_default().to_owned();
    Ok((module, options.collect::<Result<_, _>>()?))
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(c) = chars.next() {
        tokens.push(match c {
            _ if c.is_whitespace() => continue,
            '=' => Token::Equals,
            ';' => Token::End,
            '"' | '\'' => Token::Text(quoted(&mut chars, c)?),
            _ => {
                let rest =
                    std::iter::from_fn(|| chars.next_if(|c| !c.is_whitespace() && !"=;\"'".contains(*c)));
                Token::Text(std::iter::once(c).chain(rest).collect())
            }
        });
    }
    Some(tokens)
}

/// Reads up to the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            c if c == quote => return Some(text),
            '\\' => match chars.next()? {
                first @ '0'..='7' => {
                    let more = std::iter::from_fn(|| chars.next_if(|c| c.is_digit(8)));
                    let digits = std::iter::once(first).chain(more.take(if first <= '3' { 2 } else { 1 }));
                    char::from_u32(digits.fold(0, |code, digit| code * 8 + digit.to_digit(8).unwrap_or(0)))?
                }
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                c => c,
            },
            c => c,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_may_be_quoted_or_bare() {
        let (module, options) =
            parse(r#"a.b.PlainLoginModule Required username = ann password='a; "b"=\\\'\101' ;"#).unwrap();
        assert_eq!(module, "PlainLoginModule");
        let options: Vec<_> = options.iter().map(|(name, value)| (&**name, &**value)).collect();
        assert_eq!(options, [("username", "ann"), ("password", r#"a; "b"=\'A"#)]);
    }

    #[test]
    fn anything_else_is_rejected() {
        for text in [
            "",
            "M required",
            "M;",
            "M maybe;",
            "M required a=\"b;",
            "M required a;",
            "M required; N required;",
        ] {
            assert_eq!(parse(text), Err(SYNTAX), "{text}");
        }
    }
}
