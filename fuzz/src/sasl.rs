//! The messages of a SASL exchange, which a client sends before it has logged in.
//!
//! Input: one message. It is parsed as each kind; the parts of what parses must make up the message again.

use anabranch_wire::sasl::{Bearer, ClientFinal, ClientFirst, Plain};

use crate::seeds::Seed;

/// Parses as a server does.
pub fn run(data: &[u8]) {
    if let Ok(Plain { user, password }) = Plain::parse(data) {
        let forms = ["", user].map(|acts_as| format!("{acts_as}\0{user}\0{password}"));
        assert!(forms.iter().any(|form| form.as_bytes() == data));
        assert!(!user.is_empty() && !password.is_empty());
    }
    if let Ok(first) = ClientFirst::parse(data) {
        assert_eq!([first.header, first.bare].concat().as_bytes(), data);
        let name = first.user.replace('=', "=3D").replace(',', "=2C");
        assert!(first.bare.starts_with(&format!("n={name},r={}", first.nonce)));
        assert!([",,".to_owned(), format!(",a={name},")].contains(&first.header[1..].to_owned()));
        assert!(!first.nonce.is_empty() && !first.nonce.contains(','));
    }
    if let Ok(Bearer { acts_as, token }) = Bearer::parse(data) {
        let message = String::from_utf8_lossy(data);
        assert!(!token.is_empty() && message.contains(&format!(" {token}\x01")));
        let name = acts_as.map(|name| name.replace('=', "=3D").replace(',', "=2C"));
        assert!(name.is_none_or(|name| message[1..].starts_with(&format!(",a={name},\x01"))));
    }
    if let Ok(last) = ClientFinal::parse(data) {
        assert_eq!([last.without_proof, ",p=", last.proof].concat().as_bytes(), data);
        let signed = format!("c={},r={}", last.binding, last.nonce);
        assert!(last.without_proof.starts_with(&signed));
    }
}

pub(crate) fn seeds() -> Vec<Seed> {
    [
        ("plain", "\0ann\0secret"),
        ("plain-same-id", "ann\0ann\0sécret"),
        ("plain-other-id", "admin\0ann\0secret"),
        ("first", "n,,n=ann,r=abcdef"),
        ("first-escapes", "y,a=a=2Cb=3D,n=a=2Cb=3D,r=abcdef"),
        ("first-binding", "p=tls-unique,,n=ann,r=abcdef"),
        ("first-mandatory", "n,,m=x,n=ann,r=abcdef"),
        ("first-token", "n,,n=ann,r=abcdef,tokenauth=true"),
        ("bearer", "n,,\x01auth=Bearer a.b.c\x01\x01"),
        (
            "bearer-extension",
            "n,a=a=2Cb,\x01auth=Bearer a.b.c\x01k=v\x01\x01",
        ),
        ("final", "c=biws,r=abcdefghi,p=AAAA"),
        ("final-extension", "c=biws,r=abcdefghi,x=y,p=AA=="),
    ]
    .map(|(name, message)| (format!("seed-{name}"), message.as_bytes().to_vec()))
    .into()
}
