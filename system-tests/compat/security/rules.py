"""Principal mapping rules, with Java's regular expressions."""

from cases import Cases
from pki import issue

APP = "O=Acme/CN=my-app.prod"

# Each has the rules and the client's subject. A subject that no rule matches is refused.
RULES = {
    "hyphen-after-class": (r"RULE:^CN=([\w-.]+).*$/$1/", APP),
    "posix-class": (r"RULE:^CN=(\p{Alnum}+).*$/$1/", APP),
    "negated-posix-class": (r"RULE:^CN=(\P{Punct}+).*$/$1/", APP),
    "posix-brackets": (r"RULE:^CN=([[:alpha:]]+),.*$/$1/", "O=Acme/CN=admin"),
    "unicode-category": (r"RULE:^CN=(\p{L}+)\p{IsLatin}$/$1/", "CN=Köln"),
    "java-class": (r"RULE:^CN=\p{javaUpperCase}(\p{javaLowerCase}+)$/$1/", "CN=Köln"),
    "quoted": (r"RULE:^CN=\Qmy-app.\E(.*?),.*/$1/", APP),
    "quoted-dot": (r"RULE:^CN=\Qmy.app\E(.*?),.*/$1/", APP),
    "intersection": (r"RULE:^CN=([a-z&&[^y]]+).*$/$1/", APP),
    "negated-nesting": (r"RULE:^CN=([^,[.]]+).*$/$1/", APP),
    "bracket-first": (r"RULE:^CN=([]a-z]+)}.*$/$1/", "CN=a]b}c"),
    "class-operators": (r"RULE:^CN=([a~~b&]+).*$/$1/", "CN=a~b&c"),
    "escaped-hyphen": (r"RULE:^CN=([a\-z]+).*$/$1/", "CN=a-zb"),
    "escaped-symbols": (r"RULE:^CN\=(.*)\\\<\_\ .*$/$1/", "CN=a<_ b"),
    "codes": (r"RULE:^\x43\u004e\075\x{6d}(.*?)\h*,.*/$1/", APP),
    "word-is-ascii": (r"RULE:^CN=(\w+)$/$1/", "CN=Köln"),
    "word-in-unicode": (r"RULE:(?U)^CN=(\w+)$/$1/", "CN=Köln"),
    "digit-is-ascii": (r"RULE:^CN=node\d$/node/", "CN=node\u0663"),
    "space-is-ascii": (r"RULE:^CN=(admin)\s*$/$1/", "CN=admin\u00a0"),
    "ignore-case": (r"RULE:(?i)^cn=([A-Z]+)-.*$/$1/U", APP),
    "ignore-case-in-group": (r"RULE:^(?i:cn)=MY.*$/x/", APP),
    "ignore-case-negated": (r"RULE:(?i)^CN=[^M].*$/x/", APP),
    "ignore-case-is-ascii": (r"RULE:(?i)^CN=super$/super/", "CN=\u017fuper"),
    "ignore-case-in-unicode": (r"RULE:(?iu)^CN=KÖLN$/x/", "CN=köln"),
    "ignore-case-dotless-i": (r"RULE:(?iu)^CN=admin$/refused/,DEFAULT", "CN=adm\u0131n"),
    "ignore-case-back-reference": (r"RULE:(?i)^CN=(.*),O=\1$/$1/", "O=ACME/CN=acme"),
    "ignore-case-back-reference-is-ascii": (r"RULE:(?i)^CN=(.*),O=\1$/$1/", "O=KÖLN/CN=köln"),
    "repeated-empty-group": (r"RULE:^CN=(.*)*$/x$1/", APP),
    "repeated-count": (r"RULE:^CN=m{1}{1}(.*),.*$/$1/", APP),
    "many-wildcards": (r"RULE:^(.*),(.*),(.*),(.*),C=(.*)$/$1/,DEFAULT", "/".join(["OU=department"] * 40)),
    "comments": ("RULE:(?x) ^CN= ( [a-z]+ ) .* # the first word/$1/", APP),
    "dot-and-line-separator": (r"RULE:^CN=(admin).*$/$1/", "CN=admin\u2028x"),
    "dot-matches-all": (r"RULE:(?s)^CN=(admin).*$/$1/", "CN=admin\nx"),
    "end-before-line-feed": (r"RULE:^CN=(admin)$/$1/", "CN=admin\n"),
    "multiline": (r"RULE:(?m)^CN=a$\n^(b)$/$1/", "CN=a\nb"),
    "look-ahead": (r"RULE:^CN=(?!admin)(.*?),.*$/$1/", APP),
    "look-ahead-refuses": (r"RULE:^CN=(?!admin)(.*?),.*$/$1/", "O=Acme/CN=admin"),
    "look-behind": (r"RULE:^.*(?<=\.)(\w+),.*$/$1/", APP),
    "look-behind-of-varying-length": (r"RULE:^.*(?<=p{1,2}\.)(\w+),.*$/$1/", APP),
    "back-reference": (r"RULE:^CN=(\w+),O=\1$/$1/", "O=acme/CN=acme"),
    "named-group": (r"RULE:^CN=(?<user>\w+),O=\k<user>$/${user}/", "O=acme/CN=acme"),
    "possessive": (r"RULE:^CN=([^,]++),(?>O=.*)$/$1/", APP),
    "possessive-refuses": (r"RULE:^CN=(.*+),O=Acme$/$1/", APP),
    "counts": (r"RULE:^CN=(.{2,4}?)-\b.{3,}\Z/$1/", APP),
    "unicode-block": (r"RULE:^CN=(\p{InBasicLatin}+),.*$/$1/", APP),
    "alternatives": (r"RULE:CN=my|CN=(.*),O=Acme/x$1/", APP),
    "empty-match": (r"RULE:(.*)/<$1>/", APP),
    "missing-group": (r"RULE:^CN=(my).*$/$1$7$12/", APP),
    "two-missing-groups": (r"RULE:^CN=(my).*$/$1$7$8/,DEFAULT", APP),
    "no-groups": (r"RULE:^CN=.*$/$1/,DEFAULT", APP),
    "missing-named-group": (r"RULE:^CN=(my).*$/admin${user}/,DEFAULT", APP),
    "dangling-dollar": (r"RULE:^CN=(my).*$/$1$/,DEFAULT", APP),
    "escaped-slash": (r"RULE:^CN=(.*),O=(.*)$/$2\/$1/L", APP),
    "second-rule": (r"RULE:^OU=(.*)$/$1/ , DEFAULT,", APP),
    "blank": ("", APP),
    "unknown-flag": (r"RULE:^CN=(.*),.*$/$1/l", APP),
    "missing-comma": (r"RULE:^CN=(.*),.*$/$1/ DEFAULT", APP),
    "invalid-pattern": (r"RULE:^CN=(.*){$/$1/", APP),
}


def add(cases: Cases) -> None:
    clients = {subject: issue(subject, cases.root) for subject in dict.fromkeys(row[1] for row in RULES.values())}
    for label, (rules, subject) in RULES.items():
        cases.accept(f"rule/{label}", [clients[subject]], properties={"ssl.principal.mapping.rules": rules})
