//! Fuzzes quotafs's files of fault rules.

use quotafs::fault::{Rule, read};

const EFFECTS: [&str; 9] = [
    "{ errnos = { EIO = 3, ENOSPC = 1 } }",
    "{ delay_uniform_ms = [10, 90] }",
    "{ delay_pareto_ms = [5, 1.5] }",
    "{ bytes_per_second = 1000000 }",
    "{ torn_parts = [[0, 512], [1024, 4096]] }",
    "{ torn_sectors = 0.5 }",
    "{ misdirected_bytes = 4096 }",
    "{ attributes = { bytes = 0, mode = 0o400 } }",
    "'hang'",
];

/// A file for each shape of effect, and one in UTF-16.
pub fn seeds() -> Vec<Vec<u8>> {
    let file = |effect: &str| {
        format!(
            "[[fault]]\nname = 'a'\npath = 't-*/**/{{a,b}}.[l]og'\neffect = {effect}\nonly = {{ every = 100, program = 'java' }}\n\
             [[fault]]\nname = 'b'\noperations = ['sync']\neffect = 'read_only'\nwhen = 'after'\nonly.nth = 3\n"
        )
    };
    let mut seeds = Vec::from_iter(EFFECTS.map(file).map(String::into_bytes));
    seeds.push(format!("\u{feff}{}", file("'kill'")).encode_utf16().flat_map(u16::to_le_bytes).collect());
    seeds
}

/// Whether the file is valid. Its rules must then survive the JSON in which they are sent to a mount.
pub fn accepts(input: &[u8]) -> bool {
    let scratch = super::scratch();
    let path = scratch.path().join("faults.toml");
    std::fs::write(&path, input).unwrap();
    let rules = match read(&path) {
        Ok(rules) => rules,
        Err(error) => {
            assert!(error.to_string().contains("faults.toml"), "{error}");
            return false;
        }
    };
    let sent = serde_json::to_string(&rules).unwrap();
    assert_eq!(serde_json::from_str::<Vec<Rule>>(&sent).expect(&sent).len(), rules.len());
    true
}

/// Checks that an error names the file, and that a mount can be given valid rules.
pub fn run(input: &[u8]) {
    accepts(input);
}
