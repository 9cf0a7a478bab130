//! The parts of GSSAPI that need no KDC. `system-tests/compat/sasl` runs the rest against one.

use security::sasl::NameRules;

use super::fixture::server;

#[test]
fn the_first_matching_rule_gives_the_name() {
    let rules = [
        r"RULE:[1:$1@$0](.*@OTHER\.TEST)s/@.*///L",
        "RULE:[2:$1-$2](app-.*)s/app-(.*)/$1x/",
        "RULE:[2:$1](a+b)s/a/o/g/U",
        "RULE:[1:$1@$0](.*@KEPT)",
        r"RULE:[1:$1@$0]([\w-.]+@\QJAVA.TEST\E)s/(?<!x)@\p{Upper}.*//",
        "DEFAULT",
    ];
    let rules = NameRules::parse(&rules, Some("HOME.TEST".to_owned())).unwrap();
    for (principal, expected) in [
        ("alice@HOME.TEST", Some("alice")),
        ("kafka/host@HOME.TEST", Some("kafka")),
        ("Alice@OTHER.TEST", Some("alice")),
        ("app/one@ANY", Some("onex")),
        ("aab/host@ANY", Some("OOB")),
        ("aabc/host@ANY", None),
        ("alice@FOREIGN.TEST", None),
        ("a-b.c@JAVA.TEST", Some("a-b.c")),
        ("köln@JAVA.TEST", None),
        ("alice@KEPT", None),
        ("a/b/c@HOME.TEST", None),
        (r"admin\/x@HOME.TEST", None),
    ] {
        assert_eq!(rules.short_name(principal).as_deref(), expected, "{principal}");
    }
}

#[test]
fn a_bad_rule_is_named() {
    for rule in ["RULE:[1:$2]", "RULE:[1:$1]([)", "RULE:[1:$1]x", "default"] {
        assert!(NameRules::parse(&[rule], None).unwrap_err().contains(rule));
    }
}

#[test]
fn the_default_mechanism_asks_for_its_login_module() {
    let error = server("").unwrap_err();
    assert_eq!(error.key, "listener.name.outer.gssapi.sasl.jaas.config");
    assert!(error.reason.contains("sasl.enabled.mechanisms"), "{error}");
}
