"""Running pods with TLS from a Secret."""

import ssl
import subprocess

from clients import Client
from cluster import CONFIG, RECORDS, VALUES, replace_pod
from waiting import eventually

NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]


def issue(directory, name, *options):
    files = ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
    subprocess.run(
        ["openssl", "req", "-x509", *NEW_KEY, "-subj", f"/CN={name}", *files, *options], cwd=directory, check=True
    )


def issue_leaf(directory, name, *options):
    issue(directory, name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE", *options)


def new_secret(release, directory):
    """Has the entries that cert-manager writes, and the two names that the manual asks for."""
    domain = f"{release.namespace}.svc.cluster.local"
    issue_leaf(
        directory,
        "tls",
        "-addext",
        f"subjectAltName=DNS:*.events-kafka-brokers.{domain},DNS:events-kafka-bootstrap.{domain}",
    )
    entries = {name: (directory / name).read_text() for name in ["tls.crt", "tls.key", "ca.crt"]}
    entries["tls-combined.pem"] = entries["tls.key"] + entries["tls.crt"]
    return {"metadata": {"name": "certificate"}, "type": "kubernetes.io/tls", "stringData": entries}


def install(node, directory, values):
    issue(directory, "ca")
    node.release.api.request("POST", node.release.path("secrets"), new_secret(node.release, directory))
    node.release.apply(VALUES | values)
    node.wait_for_rollout()
    options = ["--command-config=/etc/plimsoll/nodes/client.properties", f"--broker={node.release.host(0)}:9091"]
    eventually(
        "a pod's own client sees all voters",
        lambda: "voters 0, 1, 2\n" in node.pod(0).execute("plimsoll", "status", *options),
    )
    return [f"ssl.ca.location={directory}/ca.crt", "ssl.endpoint.identification.algorithm=https"]


def served_certificate(release, index):
    return ssl.get_server_certificate((release.host(index), 9092), timeout=30)


def is_admitted(client):
    return client.run("-L", "-m", "3").returncode == 0


def test_clients_and_nodes_need_a_certificate(node, tmp_path):
    acls = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:CN=tls;User:CN=app",
    }
    trust = install(
        node, tmp_path, {"tls": {"secretName": "certificate", "clientAuth": "required"}, "config": CONFIG | acls}
    )
    issue_leaf(tmp_path, "app")
    identity = [f"ssl.certificate.location={tmp_path}/app.crt", f"ssl.key.location={tmp_path}/app.key"]
    client = Client(node.release, "security.protocol=SSL", *trust, *identity)
    eventually("the client is admitted", lambda: is_admitted(client))
    client.produce("events", RECORDS)
    assert client.consume("events") == RECORDS

    assert not is_admitted(Client(node.release))
    anonymous = Client(node.release, "security.protocol=SSL", *trust)
    for port in [9091, 9092, 9093]:
        anonymous.bootstrap = f"{node.release.host(0)}:{port}"
        assert "certificate required" in anonymous.run("-L", "-m", "3").stderr

    old = served_certificate(node.release, 0)
    renewed = new_secret(node.release, tmp_path)
    node.release.api.request("PUT", node.release.path("secrets/certificate"), renewed)
    eventually("the restarted pod is ready", replace_pod(node, 0).is_ready)
    assert served_certificate(node.release, 0) == renewed["stringData"]["tls.crt"]
    assert served_certificate(node.release, 1) == old


def test_sasl_users_come_from_a_secret_and_a_combined_pem_is_renewed_without_a_restart(node, tmp_path):
    release = node.release
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_app="app-secret";'
    release.api.request("POST", release.path("secrets"), {"metadata": {"name": "users"}, "stringData": {"jaas": users}})
    source = {"secretKeyRef": {"name": "users", "key": "jaas"}}
    values = {
        "tls": {"secretName": "certificate", "combinedPem": "tls-combined.pem"},
        "sasl": {"mechanisms": ["PLAIN"]},
        "env": [{"name": "KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG", "valueFrom": source}],
    }
    login = [
        *install(node, tmp_path, values),
        "security.protocol=SASL_SSL",
        "sasl.mechanism=PLAIN",
        "sasl.username=app",
    ]
    client = Client(release, *login, "sasl.password=app-secret")
    eventually("the client is admitted", lambda: is_admitted(client))
    assert not is_admitted(Client(release, *login, "sasl.password=wrong"))

    renewed = new_secret(release, tmp_path)
    release.api.request("PUT", release.path("secrets/certificate"), renewed)
    eventually(
        "every pod serves the new certificate",
        lambda: {served_certificate(release, it) for it in range(3)} == {renewed["stringData"]["tls.crt"]},
    )
    client.produce("events", RECORDS)
    assert client.consume("events") == RECORDS
    assert node.deleted == []
