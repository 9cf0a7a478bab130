//! Distinguished names as Java prints them, and their mapping to user names.

use security::tls::MappingRules;

use super::support::Files;

#[test]
#[ignore = "needs openssl"]
fn a_subject_is_printed_as_in_java() {
    let files = Files::new();
    for (subject, expected) in [
        (
            "/C=DE/O=Acme, Inc/CN=app/emailAddress=a@b.test",
            r"1.2.840.113549.1.9.1=#16086140622e74657374,CN=app,O=Acme\, Inc,C=DE",
        ),
        ("/DC=test/L=Köln/ST=x/street=y/UID=u", "UID=u,STREET=y,ST=x,L=Köln,DC=test"),
        ("/OU=a+CN=b/serialNumber=7", "2.5.4.5=#130137,CN=b+OU=a"),
        (r#"/CN= a=b;"c" #<d> "#, r#"CN=\ a\=b\;\"c\" \#\<d\>\ "#),
    ] {
        files.issue("named", subject, "subjectAltName=DNS:localhost");
        assert_eq!(files.load("named.store", &[]).unwrap().certificate().unwrap().subject, expected);
    }
}

#[test]
#[ignore = "needs openssl"]
fn the_first_matching_rule_maps_a_name() {
    let rules = r"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2_$3/U,
                  RULE:^CN=(?<name>a\/b)$/${name}\/$1$7/,RULE:^O=(.)$/$12/";
    let with_default = MappingRules::parse(&format!("{rules},DEFAULT")).unwrap();
    for (name, expected) in [
        ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "duke"),
        ("CN=Duke,OU=sme,O=Org", "DUKE@SME_ORG"),
        ("CN=a/b", "a/b/a/b$7"),
        ("O=x", "x2"),
        ("OU=Other", "OU=Other"),
    ] {
        assert_eq!(with_default.apply(name).as_deref(), Some(expected));
    }
    assert_eq!(MappingRules::parse(rules).unwrap().apply("OU=Other"), None);
    assert_eq!(
        MappingRules::parse("RULE:CN=a/b/").unwrap().apply("CN=a,O=c"),
        None,
        "a rule matches the whole name"
    );
}

#[test]
#[ignore = "needs openssl"]
fn a_match_that_takes_too_long_refuses_the_client_and_tries_no_later_rule() {
    let rules = MappingRules::parse(r"RULE:(?:a(?=a)|(?=a)a)+(?=b)./x/,DEFAULT").unwrap();
    assert_eq!(rules.apply("aa").as_deref(), Some("aa"));
    assert_eq!(rules.apply(&"a".repeat(60)), None);
}

#[test]
#[ignore = "needs openssl"]
fn a_malformed_rule_is_refused() {
    for rules in ["RULE:a/b", "default", "RULE:(/b/", "RULE:a)|(b/c/", "RULE:a{/b/", "RULE:a/b/l"] {
        assert_eq!(MappingRules::parse(rules).unwrap_err().origin, "ssl.principal.mapping.rules");
    }
}
