//! No input makes a parser panic, or logs anybody in by accident.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use security::sasl::{NameRules, ServerStep, parse_scram_argument};
use security::tls::MappingRules;

use super::fixture::*;
use super::provider::Provider;

/// Runs `test` on deterministic random strings. Each string mixes arbitrary characters with fragments from `pieces`,
/// a `|`-separated list.
fn on_texts(pieces: &'static str, test: impl Fn(&str)) {
    let piece = proptest::sample::select(pieces.split('|').collect::<Vec<_>>()).prop_map(str::to_owned);
    let piece = prop_oneof![9 => piece, 1 => any::<char>().prop_map(String::from)];
    let config = Config { cases: 500, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&proptest::collection::vec(piece, 0..12), |pieces| {
        test(&pieces.concat());
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn jaas_rules_and_arguments() {
    let provider = Provider::new();
    on_texts("a|=|;|\"|'|\\\\|3|7|/*|*/|//| |{|}|é| username=a| password=", |text| {
        let _ = client_with(&format!("sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} {text}"), &provider);
    });
    on_texts("$|1|0|9|]|(|)|s/|/|g|L|\\|.*|é|@", |text| {
        if let Ok(rules) = NameRules::parse(&[&format!("RULE:[1:{text}")], None) {
            let _ = (rules.short_name("a@B"), rules.short_name(text));
        }
    });
    on_texts(r"\|[|]|(|)|?|<|>|^|$|-|&&|{|}|1|,|Q|E|p|x|k|i|é|+|(?x)|#| ", |text| {
        if let Ok(rules) = MappingRules::parse(&format!("RULE:{text}/{text}/")) {
            let _ = (rules.apply(""), rules.apply(text));
        }
    });
    on_texts("name=|salt=|saltedpassword=|iterations=|,|\"|=|]|4096|é|QQ==", |text| {
        let _ = parse_scram_argument(&format!("SCRAM-SHA-256=[{text}]"));
    });
}

#[test]
fn messages() {
    let settings = format!(
        "{}sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
        listener.name.outer.plain.sasl.jaas.config={PLAIN} user_alice=pencil;",
        super::oauth::SETTINGS
    );
    let server = server(&settings).unwrap();
    let client = client("SCRAM-SHA-256", &format!("{SCRAM} username=a password=b;"));
    on_texts(
        "n,,|n,a=|,|n=|r=|c=biws|,p=|s=|i=|=|=2|=2C|é|\0|\x01|auth=Bearer |e30|.|tokenauth=true",
        |text| {
            for (mechanism, message) in [
                ("PLAIN", format!("\0alice{text}")),
                ("SCRAM-SHA-256", text.to_owned()),
                ("SCRAM-SHA-256", format!("n,,n={text}")),
                ("OAUTHBEARER", text.to_owned()),
                ("OAUTHBEARER", format!("n,,\x01auth=Bearer {text}\x01\x01")),
            ] {
                let step = server.begin(mechanism).unwrap().step(message.as_bytes());
                assert!(!matches!(step, Ok(ServerStep::Done { .. })));
            }
            let mut exchange = server.begin("SCRAM-SHA-256").unwrap();
            challenge(&mut exchange, b"n,,n=alice,r=own");
            assert!(exchange.step(format!("c=biws,r={text}").as_bytes()).is_err());
            let mut exchange = client.begin("localhost");
            exchange.step(&[]).unwrap();
            assert!(exchange.step(text.as_bytes()).is_err());
        },
    );
}
