//! The frozen vectors, the limits and the syntax.

use anabranch_wire::batch::{BatchBuilder, DecompressLimits, HeaderField, Record, records};
use percent_encoding::percent_decode_str;

use super::*;

/// Calls `check` with a record that has `bytes` as its key, its value and the last of two headers `id`.
fn with_record(bytes: Option<&[u8]>, check: impl FnOnce(&Record<'_>)) {
    let headers = [Some(&b"earlier"[..]), bytes].map(|value| HeaderField { key: "id", value });
    let mut builder = BatchBuilder::new();
    builder.append(0, bytes, bytes, &headers);
    let batch = builder.finish().unwrap();
    let set = records(&batch, &DecompressLimits::of_size(1 << 20)).unwrap();
    check(&set.iter().next().unwrap().unwrap());
}

#[test]
fn results_are_frozen() {
    for line in include_str!("../vectors.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
    {
        let [key, input, value, slot, tag] = Vec::from_iter(line.split(" | ")).try_into().unwrap();
        let key: OrderingKey = str::parse(key).unwrap();
        with_record(Some(&Vec::from_iter(percent_decode_str(input))), |record| {
            let found = match key.extract(record) {
                Some(found) => found.into_owned(),
                None => format!("!{:?}", key.sources()[0].extract(record).unwrap_err()).into_bytes(),
            };
            assert_eq!(found, Vec::from_iter(percent_decode_str(value)), "{line}");
            assert_eq!(key.slot(record).get().to_string(), slot, "{line}");
            assert_eq!(key.tag(record).to_string(), tag, "{line}");
        });
    }
}

#[test]
fn null_parts_have_no_value() {
    for text in ["key", "key:payload", "header:id", "value:/id", "key:#1"] {
        let source: Source = text.parse().unwrap();
        with_record(None, |record| {
            assert_eq!(source.extract(record), Err(Missing::NoBytes));
        });
    }
}

#[test]
fn limits_are_frozen() {
    let missing = |source: &str, text: String| {
        source
            .parse::<Source>()
            .unwrap()
            .extract_from(text.as_bytes())
            .err()
    };
    let padded = |bytes: usize| format!("[1]{}", " ".repeat(bytes - 3));
    assert_eq!(missing("value:/0", padded(2_097_152)), None);
    assert_eq!(missing("value:/0", padded(2_097_153)), Some(Missing::TooLarge));
    assert_eq!(missing("key:payload", padded(2_097_153)), None);
    let arrays = |levels: usize| format!("[1,{}{}", "[".repeat(levels - 1), "]".repeat(levels));
    assert_eq!(missing("value:/0", arrays(128)), None);
    assert_eq!(missing("value:/0", arrays(129)), Some(Missing::TooDeep));
    let groups = |levels| format!("\x08\x01{}{}", "\x13".repeat(levels), "\x14".repeat(levels));
    assert_eq!(missing("value:#1", groups(128)), None);
    assert_eq!(missing("value:#1", groups(129)), Some(Missing::TooDeep));
}

#[test]
fn a_setting_has_one_canonical_text() {
    let setting: OrderBy = " header:a=b c ; orders = value:/%61~1/é , key:#01.3 "
        .parse()
        .unwrap();
    assert_eq!(
        setting.to_string(),
        "orders=value:/a~1/%C3%A9,key:#1.3;header:a=b%20c"
    );
    assert_eq!(setting.to_string().parse().as_ref(), Ok(&setting));
    assert_eq!(
        setting.of_topic("other").unwrap().sources(),
        [Source::Header("a=b c".to_owned())]
    );
    assert_eq!("a=key".parse::<OrderBy>().unwrap().of_topic("b"), None);
    for topic in ["orders", "order", "header:a"] {
        assert_eq!(
            OrderBy::find(&setting.to_string(), topic).as_ref(),
            setting.of_topic(topic)
        );
    }
    assert_eq!(
        OrderBy::find("key; a =key:payload", "a").unwrap().as_str(),
        "key:payload"
    );
    assert!(" ".parse::<OrderBy>().unwrap().is_empty());
}

#[test]
fn errors_name_their_cause() {
    for (text, cause) in [
        ("value:account.id", "\"value:account.id\" is not an ordering key"),
        ("value", "is not an ordering key"),
        ("header:", "is not an ordering key"),
        ("key;", "\"\" is not an ordering key"),
        ("value:#0", "\"0\" is not a Protobuf field number"),
        ("value:/a~b", "stray ~"),
        ("header:5%", "%25"),
        ("header:%FF", "UTF-8"),
        ("a*=key", "not a topic name"),
        ("a=key;a=key", "two ordering keys for a"),
        ("key;key", "two ordering keys for all topics"),
        ("key,key,key,key,key", "5 alternatives"),
        (&format!("key:{}", "/a".repeat(17)), "17 steps"),
        (&format!("header:{}", "a".repeat(249)), "256 bytes"),
    ] {
        let error = text.parse::<OrderBy>().unwrap_err().to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}
