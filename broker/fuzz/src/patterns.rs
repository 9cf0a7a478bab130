//! Fuzzes the translation of Java's regular expressions. The input's lines are a pattern, a replacement and a name.

use security::tls::MappingRules;

/// Patterns that use each part of the syntax, with names that they match.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "^CN=(.*?),OU=(?<unit>[a-z&&[^b]]+)$\n$1@${unit}\\$\nCN=a,OU=c",
        "(?i)\\Qa.\\E\\d{1,2}+(?:\\x41|\\u00e9|\\0101)\\h\\p{Alpha}\n$0\nA.12a b",
        "(?x) (a) \\1 (?=b) (?<!c) (?>b) \\R? \\Z # comment\n$1$2\naab",
        "(?ms)\\A\\b[\\w\\-\\]]*.$\\s*\\z\nx\na-]\r\n",
    ];
    seeds.map(Vec::from).into()
}

/// Whether the pattern is valid, and maps the name.
pub fn accepts(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let [pattern, replacement, name] = Vec::from_iter(text.splitn(3, '\n'))[..] else { return false };
    MappingRules::parse(&format!("RULE:{pattern}/{replacement}/L"))
        .is_ok_and(|rules| rules.apply(name).is_some())
}

/// Checks that no input causes a panic.
pub fn run(input: &[u8]) {
    accepts(input);
}
