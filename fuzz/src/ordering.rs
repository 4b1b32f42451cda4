//! Ordering keys: the input is a setting, a line feed, and the key or value of a record.

use anabranch_ordering::{Missing, OrderBy, Source};
use serde_json::Value;

use crate::seeds::Seed;

/// Parses the setting, and extracts each of its fields.
pub fn run(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let document = parts.next().unwrap_or_default();
    let Ok(setting) = text.parse::<OrderBy>() else {
        return;
    };
    assert_eq!(setting.to_string().parse().as_ref(), Ok(&setting));
    for (topic, key) in setting.entries() {
        assert_eq!(
            OrderBy::find(&text, topic.unwrap_or_default()).as_ref(),
            Some(key)
        );
        for source in key.sources() {
            let found = source.extract_from(document);
            if let Source::Json(_, path) = source
                && found != Err(Missing::TooLarge)
            {
                compare(document, path, found.as_deref().ok());
            }
        }
    }
}

/// Checks a result against `serde_json`, if that accepts the document.
fn compare(document: &[u8], path: &[String], found: Option<&[u8]>) {
    let Ok(parsed) = serde_json::from_slice::<Value>(document) else {
        return;
    };
    let tokens = path
        .iter()
        .map(|token| "/".to_owned() + &token.replace('~', "~0").replace('/', "~1"));
    match parsed.pointer(&String::from_iter(tokens)) {
        None | Some(Value::Null | Value::Array(_) | Value::Object(_)) => assert_eq!(found, None),
        Some(Value::String(text)) => assert_eq!(found, Some(text.as_bytes())),
        scalar => {
            let word = found.and_then(|word| serde_json::from_slice::<Value>(word).ok());
            assert_eq!(word.as_ref(), scalar);
        }
    }
}

pub(crate) fn seeds() -> Vec<Seed> {
    let inputs = [
        "key,key:payload\n\x00\x00\x00\x00\x07id",
        "a=header:x%2C;b=key:/a~1b\n{\"a/b\":true}",
        "value:/a/id\n{\"id\":1,\"a\":{\"id\":-4.2e1}}",
        "value:/d/1/0\n{\"d\":[{},[\"x\"]]}",
        "value:/a\n{\"\\u0061\":\"\\ud83d\\ude00\\n\\\"\"}",
        "value:/a\n{\"a\":1,\"b\":[{\"c\":\"]}\"}], \"a\":null}",
        "value:/a\n\x00\x00\x00\x00\x07{\"b\":NaN,\"a\":2}",
        "value:#1.3\n\n\x02\x18*",
        "key:#1\n\x00\x00\x00\x00\x07\x02\x02\n\x02id",
        "value:#1\n\x13\x08\x01\x14\r1234\t12345678",
    ];
    let seed = |(index, input): (usize, &str)| (format!("seed-{index}"), input.as_bytes().to_vec());
    inputs.into_iter().enumerate().map(seed).collect()
}
