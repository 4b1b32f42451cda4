//! Reads from an X.509 certificate what rustls does not expose: the subject, the host names and the expiry.

use x509_cert::Certificate;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;

/// The facts of one certificate.
#[derive(Debug)]
pub(super) struct CertificateFacts {
    /// As Java's `X500Principal.getName` prints it, so that Kafka's ACLs and mapping rules carry over.
    pub(super) subject: String,
    /// The DNS names among the subject alternative names.
    pub(super) dns_names: Vec<String>,
    /// The end of the validity, seconds since 1970.
    pub(super) expires_s: u64,
}

impl CertificateFacts {
    pub(super) fn parse(der: &[u8]) -> Result<Self, String> {
        let unreadable = |error| format!("the certificate cannot be parsed: {error}");
        let certificate = Certificate::from_der(der).map_err(unreadable)?;
        let content = certificate.tbs_certificate();
        let names = content.get_extension::<SubjectAltName>().map_err(unreadable)?;
        let dns_name = |name| match name {
            GeneralName::DnsName(name) => Some(name.to_string()),
            _ => None,
        };
        Ok(Self {
            subject: distinguished_name(content.subject()),
            dns_names: names
                .into_iter()
                .flat_map(|(_, names)| names.0)
                .filter_map(dns_name)
                .collect(),
            expires_s: content.validity().not_after.to_unix_duration().as_secs(),
        })
    }
}

/// Prints a name in Java's dialect of RFC 2253.
fn distinguished_name(name: &Name) -> String {
    let mut parts: Vec<String> = name
        .iter_rdn()
        .map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"))
        .collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue) -> String {
    let oid = attribute.oid.to_string();
    let keyword = match oid.as_str() {
        "2.5.4.3" => Some("CN"),
        "2.5.4.6" => Some("C"),
        "2.5.4.7" => Some("L"),
        "2.5.4.8" => Some("ST"),
        "2.5.4.9" => Some("STREET"),
        "2.5.4.10" => Some("O"),
        "2.5.4.11" => Some("OU"),
        "0.9.2342.19200300.100.1.1" => Some("UID"),
        "0.9.2342.19200300.100.1.25" => Some("DC"),
        _ => None,
    };
    let is_text = matches!(
        attribute.value.tag(),
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString | Tag::BmpString
    );
    // Java replaces bytes that are not UTF-8, which gives different subjects one name. They are printed in hex here.
    match (keyword, std::str::from_utf8(attribute.value.value())) {
        (Some(keyword), Ok(text)) if is_text => format!("{keyword}={}", escape(text)),
        _ => {
            let der = attribute.value.to_der().unwrap_or_default();
            let hex: Vec<String> = der.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&oid), hex.concat())
        }
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The encodings and names are those of Java 17's `X500Principal`, except for the last.
    #[test]
    fn subjects_are_printed_as_java_prints_them() {
        for (hex, printed) in [
            (
                "3049310b3009060355040613024445310a30080603550408130165310a30080603550407130164310a3008060355040a\
                 130163310a3008060355040b130162310a30080603550403130161",
                "CN=a,OU=b,O=c,L=d,ST=e,C=DE",
            ),
            (
                "3022310a300806035504031301783114301206092a864886f70d01090116056140622e63",
                "1.2.840.113549.1.9.1=#16056140622e63,CN=x",
            ),
            (
                "305031133011060a0992268993f22c6401191603636f6d31123010060a0992268993f22c6401191602657831253008\
                 06035504031301613008060355040b130162300f060a0992268993f22c640101130175",
                "CN=a+OU=b+UID=u,DC=ex,DC=com",
            ),
            (
                "301d311b3008060355040b130162300f060355040313086161616161616161",
                "OU=b+CN=aaaaaaaa",
            ),
            (
                "301e311c301a06035504030c13612c622b6322645c653c663e673b683d69236a",
                r#"CN=a\,b\+c\"d\\e\<f\>g\;h\=i\#j"#,
            ),
            ("30123110300e0603550403130720206120622020", r"CN=\ \ a b\ \ "),
            ("30123110300e06035504030c074ac3bc7267656e", "CN=Jürgen"),
            (
                "3025310a3008060355040c130179310a30080603550409130178310b3009060355040513023132",
                "2.5.4.5=#13023132,STREET=x,2.5.4.12=#130179",
            ),
            ("300f310d300b06035504031e0400410042", r"CN=\00A\00B"),
            ("300f310d300b06035504030c04610a620d", "CN=a\nb\\\r"),
            ("300e310c300a06035504030403010203", "CN=#0403010203"),
            ("300d310b30090603550403140241e4", "CN=#140241e4"),
        ] {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            let der: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
            assert_eq!(distinguished_name(&Name::from_der(&der).unwrap()), printed);
        }
    }
}
