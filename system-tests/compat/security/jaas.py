"""JAAS files and `sasl.jaas.config`, with the users of PLAIN."""

from cases import Cases

PLAIN_CLASS = "org.apache.kafka.common.security.plain.PlainLoginModule"
PLAIN = f"{PLAIN_CLASS} required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
INLINE = "listener.name.outer.plain.sasl.jaas.config"
FILE = "-Djava.security.auth.login.config="


def server(options: str, section: str = "KafkaServer") -> str:
    return f"{section} {{\n  {PLAIN} {options};\n}};\n"


def add(cases: Cases) -> None:
    def log_in(label: str, text: str, password: str = "secret", options: str = "", inline: str | None = None) -> None:
        message = f"\0admin\0{password}"
        cases.log_in(f"jaas/{label}", "PLAIN", message, {INLINE: inline}, {"jaas": text.encode()}, f"{FILE}@/jaas {options}")

    admin, other = 'user_admin="secret"', 'user_admin="other"'
    for label, text in {
        "plain": server(admin),
        "wrong-password": server(other),
        "unquoted": server("user_admin=secret"),
        "crlf": server(admin).replace("\n", "\r\n"),
        "byte-order-mark": "\ufeff" + server(admin),
        "comments": "/* a */ // b\n" + server(f"/* c */ {admin} // d\n"),
        "commented-user": server(f'user_app="x" // {admin}\n'),
        "comment-after-word": server("user_admin=secret// a comment\n"),
        "comment-ends-at-cr": server(f"{admin} // a\r{other}\n"),
        "slash-ends-word": server("user_admin=secret/more\n"),
        "slash-hides-user": server(f'user_app=x/ {admin};\n'),
        "slash-hides-module": server(f'user_app=x/y {admin}; {PLAIN}\n'),
        "escapes": server(r'user_admin="\s\145c\162et"'),
        "repeated-option": server(f"{other} {admin}"),
        "repeated-section": server(other) + server(admin),
        "unclosed-quote": server('user_admin="secret\n'),
        "single-quotes": server("user_admin='secret'"),
        "no-final-semicolon": server(admin).rstrip(";\n"),
        "listener-section": server(other) + server(admin, "outer.KafkaServer"),
        "section-behind-listeners": server(admin) + server(other, "outer.KafkaServer"),
        "empty-listener-section": server(admin) + "outer.KafkaServer {};",
        "client-section": server(admin, "KafkaClient"),
        "second-module": server(f'user_app="x"; {PLAIN} {admin}'),
        "first-module-wins": server(f"{admin}; {PLAIN} {other}"),
        "second-module-loses": server(f"{other}; {PLAIN} {admin}"),
        "users-of-scram-module": f"KafkaServer {{ {SCRAM} {admin}; }};",
        "users-beside-plain-module": server(f'user_app="x"; {SCRAM} {admin}'),
    }.items():
        log_in(label, text)
    log_in("unicode", server('user_admin="pässwort"'), "pässwort")
    log_in("unquoted-number", server("user_admin=1234"), "1234")
    log_in("slash-is-no-part", server("user_admin=secret/more\n"), "secret/more")
    log_in("empty-password", server('user_admin=""'), "")

    placeholder = "${admin.password}"
    text = server(f'user_admin="{placeholder}"')
    log_in("property", text, options="-Dadmin.password=secret")
    log_in("property-as-text", text, placeholder, "-Dadmin.password=secret")
    log_in("property-not-set", text, placeholder)
    log_in("property-empty", text, placeholder, "-Dadmin.password=")
    log_in("property-twice", text, options="-Dadmin.password=other -Dadmin.password=secret")
    log_in("property-with-symbols", text, "a\\b'c=#${x}", "-Dadmin.password=a\\b'c=#${x}")
    log_in("property-in-part", server('user_admin="${a}c${/}${b}"'), "sec/ret", "-Da=se -Db=ret")
    log_in("property-in-other-section", server(admin) + server('password="${unset}"', "Client"))
    log_in("property-built-in", server('user_admin="${java.io.tmpdir}${path.separator}"'), "/tmp:")
    log_in("property-in-name", server('"user_${name}"="secret"'), options="-Dname=admin")
    log_in("property-without-end", server('user_admin="a${b"'), "a${b")
    log_in("property-in-double-braces", server('user_admin="${{a}}b"'), "${{a}}b", "-Da=x")

    log_in("only-file", server(admin), options=f"{FILE}=@/jaas")
    log_in("file-url", server(admin), options=f"{FILE}file:@/jaas")
    log_in("missing-file", server(admin), options=f"{FILE}@/missing")
    log_in("module-allowed", server(admin), options=f"-Dorg.apache.kafka.allowed.login.modules=a,{PLAIN_CLASS}")
    log_in("module-not-allowed", server(admin), options="-Dorg.apache.kafka.allowed.login.modules=a")
    log_in("module-disallowed", server(admin), options=f"-Dorg.apache.kafka.disallowed.login.modules={PLAIN_CLASS}")

    variable = "${file:/secrets:admin}"
    log_in("inline", server(other), inline=f"{PLAIN} {admin};")
    log_in("inline-hides-file", server(admin), inline=f"{PLAIN} {other};")
    log_in("inline-blank", server(admin), inline="")
    log_in("inline-two-modules", "", inline=f"{PLAIN} {admin}; {SCRAM};")
    log_in("inline-scram-module", "", inline=f"{SCRAM} {admin};")
    log_in("inline-property", "", options="-Dadmin.password=secret", inline=f'{PLAIN} user_admin="{placeholder}";')
    log_in("inline-dollar", "", "a${b}c", inline=f'{PLAIN} user_admin="a${{b}}c";')
    log_in("inline-unresolved-variable", "", variable, inline=f'{PLAIN} user_admin="{variable}";')
