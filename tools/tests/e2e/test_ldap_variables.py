"""MinIO's variables for LDAP have MinIO's meaning, and the periodic check applies the whole user filter, with a real OpenLDAP."""

import concurrent.futures
import contextlib
import json
import os
import re
import subprocess

import pytest
from botocore.exceptions import ClientError

from bucketsd import free_port, wait_until
from certificates import KEY, openssl
from programs import running
from server_command import Server
from test_ldap import SLAPD, group, sign_in
from test_sso_keys import SECRET, store_of

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]

STAFF = "cn=staff,ou=groups,dc=org"
LOOKUP = "cn=lookup,dc=org"


def dn(name, office="north"):
    return f"cn={name},ou={office},dc=org"


def person(name, *more, office="north"):
    return [f"dn: {dn(name, office)}", "objectClass: inetOrgPerson", f"cn: {name}", "sn: Example", "userPassword: secret", *more]


def staff(*names):
    return group("staff", *(f"cn={name},ou=north" for name in names))


@contextlib.contextmanager
def directory(folder, port, *entries, scheme="ldap", lookup_password="secret", units=("north", "south", "west", "groups")):
    """Yields the path of its log. Its certificate is self-signed, and for another host."""
    if not (SLAPD / "usr/sbin/slapd").exists():
        pytest.skip("there is no slapd")
    folder.mkdir()
    openssl("req", "-x509", *KEY, "-keyout", folder / "key", "-out", folder / "certificate", "-subj", "/CN=other")
    lines = [f'include "{SLAPD}/etc/ldap/schema/{schema}.schema"' for schema in ("core", "cosine", "inetorgperson", "nis")]
    lines += [f'modulepath "{SLAPD}/usr/lib/ldap"', "moduleload back_mdb", f"logfile {folder}/log"]
    lines += [f"TLSCertificateFile {folder}/certificate", f"TLSCertificateKeyFile {folder}/key"]
    lines += ["database mdb", "suffix dc=org", f"directory {folder}", f"rootdn {LOOKUP}", f"rootpw {lookup_password}"]
    (folder / "slapd.conf").write_text("\n".join(lines) + "\n")
    top = [["dn: dc=org", "objectClass: dcObject", "objectClass: organization", "dc: org", "o: example"]]
    top += [[f"dn: ou={unit},dc=org", "objectClass: organizationalUnit", f"ou: {unit}"] for unit in units]
    (folder / "entries").write_text("".join("\n".join(entry) + "\n\n" for entry in [*top, *entries]))
    libraries = ":".join(map(str, [*SLAPD.glob("usr/lib/*-linux-gnu"), SLAPD / "usr/lib/ldap"]))
    slapd, environment = SLAPD / "usr/sbin/slapd", {**os.environ, "LD_LIBRARY_PATH": libraries}
    subprocess.run([slapd, "-Tadd", "-f", folder / "slapd.conf", "-l", folder / "entries"], env=environment, check=True)
    with running([slapd, "-f", folder / "slapd.conf", "-h", f"{scheme}://127.0.0.1:{port}", "-d", "stats"], port, env=environment):
        yield folder / "log"


def variables(port, user_filter="(uid=%s)", **changes):
    settings = {"SERVER_ADDR": f"127.0.0.1:{port}", "SERVER_INSECURE": "on", "LOOKUP_BIND_DN": LOOKUP, "LOOKUP_BIND_PASSWORD": "secret"}
    settings |= {"USER_DN_SEARCH_BASE_DN": "ou=north,dc=org", "USER_DN_SEARCH_FILTER": user_filter}
    settings |= {"GROUP_SEARCH_BASE_DN": "ou=groups,dc=org", "GROUP_SEARCH_FILTER": "(member=%d)"}
    return {f"MINIO_IDENTITY_LDAP_{key}": value for key, value in (settings | changes).items()}


def session(node, name):
    answer = sign_in(node, name)
    keys = [value for field in ("AccessKeyId", "SecretAccessKey", "SessionToken") for value in re.findall(f"<{field}>(.*?)<", answer)]
    assert keys, answer
    return keys


def writable(node, keys, *names):
    s3, written = node.client(*keys[:2], session_token=keys[2] if keys[2:] else None), []
    for name in names:
        try:
            s3.put_object(Bucket="bucket", Key=name)
            written.append(name)
        except ClientError as error:
            assert error.response["Error"]["Code"] == "AccessDenied"
    return written


def attach(store, *statements):
    (store.folder / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    store.mc("admin policy create s own policy.json")
    store.mc("idp ldap policy attach s own --group", STAFF)


def statement(effect, path, field="Resource", **more):
    return {"Effect": effect, "Action": "s3:PutObject", field: f"arn:aws:s3:::bucket/{path}", **more}


def test_users_and_groups_come_from_all_bases(tmp_path):
    port = free_port()
    people = [person("ann", "uid: ann"), person("ben", "uid: ben", office="south"), person("out", "uid: out", office="west")]
    twins = [person("twin", "uid: twin", office=office) for office in ("north", "south")]
    members = ["cn=ann,ou=north", "cn=ben,ou=south", "cn=out,ou=west", "cn=twin,ou=north"]
    locked = ["dn: cn=locked,ou=west,dc=org", "objectClass: groupOfNames", "cn: locked", f"member: {dn('ben', 'south')}"]
    bases = {"USER_DN_SEARCH_BASE_DN": f"ou=north,dc=org; ou=south,dc=org;{dn('ann')};"}
    bases["GROUP_SEARCH_BASE_DN"] = "ou=groups,dc=org;ou=west,dc=org"
    entries = [*people, *twins, group("staff", *members), locked]
    with directory(tmp_path / "ldap", port, *entries), Server("data", **variables(port, **bases)) as node:
        store = store_of(node, tmp_path).fill()
        is_locked = {"StringEquals": {"ldap:groups": "cn=locked,ou=west,dc=org"}}
        attach(store, statement("Allow", "*"), statement("Deny", "b", Condition=is_locked))
        assert [writable(node, session(node, name), "a", "b") for name in ("ann", "ben")] == [["a", "b"], ["a"]]
        assert all("password is wrong" in sign_in(node, name) for name in ("out", "twin"))
        store.mc("idp ldap policy attach s readonly --user", dn("ben", "south"))
        store.mc("idp ldap policy attach s readonly --group cn=locked,ou=west,dc=org")
        assert "error" in store.mc("idp ldap policy attach s readonly --user", dn("out", "west"), check=False)[0]


@pytest.mark.parametrize("scheme", ["ldaps", "ldap"])
def test_only_a_deployment_that_asks_for_it_accepts_any_certificate(tmp_path, scheme):
    port = free_port()
    tls = {"SERVER_INSECURE": "off", "SERVER_STARTTLS": "on" if scheme == "ldap" else "off"}
    with directory(tmp_path / "ldap", port, person("ann", "uid: ann"), scheme=scheme), Server("data", **variables(port, **tls)) as node:
        assert "certificate" in sign_in(node.start(), "ann") and node.terminate() == 0
        node.variables = variables(port, **tls, TLS_SKIP_VERIFY="on")
        assert "has no permissions" in sign_in(node.start(), "ann") and "TLS_SKIP_VERIFY is on: anybody" in node.log()
        assert node.terminate() == 0
        node.make_older().confirm_variables("MINIO_IDENTITY_LDAP_SERVER_ADDR", "MINIO_IDENTITY_LDAP_TLS_SKIP_VERIFY")
        assert "has no permissions" in sign_in(node.start(), "ann")


def test_an_older_deployment_refuses_the_same_variables_as_a_new_one():
    with Server("data") as node:
        node.make_older().variables = variables(free_port(), SRV_RECORD_NAME="on")
        assert "SRV_RECORD_NAME: it protects" in node.refusal()


def test_the_home_folder_has_the_typed_name_also_in_an_older_deployment(tmp_path):
    port, homes = free_port(), ["asmith/a", "ASmith/a", "ASMITH/a"]
    with directory(tmp_path / "ldap", port, person("ann", "uid: ASmith"), staff("ann")), Server("data", **variables(port)) as node:
        store = store_of(node, tmp_path).fill()
        attach(store, statement("Allow", "${ldap:username}/*"), statement("Deny", "${ldap:username}/*", "NotResource"))
        ann = session(node, " asmith ")
        assert writable(node, ann, *homes) == ["asmith/a"]
        store.mc(f"idp ldap accesskey create s --access-key key-of-ann --secret-key {SECRET}", keys=ann)
        assert writable(node, session(node, "ASMITH"), *homes) == ["ASMITH/a"]
        assert writable(node, ["key-of-ann", SECRET], *homes) == ["asmith/a"]
        assert node.terminate() == 0
        node.make_older().confirm_variables("MINIO_IDENTITY_LDAP_SERVER_ADDR")
        assert writable(node, session(node.start(), "asmith"), *homes) == ["asmith/a"]


def test_no_spelling_of_the_name_escapes_a_denial(tmp_path):
    port = free_port()
    people = [person("ann", "uid: Jörg", "mail: ann@example.org"), person("robot", "uid: robot")]
    denials = [
        statement("Deny", "${ldap:username}/locked"),
        statement("Deny", "by-name", Condition={"StringEquals": {"ldap:username": "jörg"}}),
        statement("Deny", "by-pattern", Condition={"StringLike": {"ldap:username": "jö*"}}),
    ]
    names = ["jörg/locked", "JÖRG/locked", "by-name", "by-pattern", "jörg/LOCKED"]
    with (
        directory(tmp_path / "ldap", port, *people, staff("ann", "robot")),
        Server("data", **variables(port, "(|(mail=%s)(uid=%s))")) as node,
    ):
        attach(store_of(node, tmp_path).fill(), statement("Allow", "*"), *denials)
        for typed in ("jörg", "JÖRG", "Ann@example.org"):
            assert writable(node, session(node, typed), *names) == ["jörg/LOCKED"], typed
        assert writable(node, session(node, "robot"), *names) == names


def test_the_check_applies_the_whole_filter_over_one_connection(tmp_path):
    names = ["stays", "leaves", "retires", "renamed"]
    before = [person(name, f"uid: {name}", f"mail: {name}@example.org") for name in names]
    after = [person("stays", "uid: stays"), person("leaves", "uid: leaves"), [*before[2], "title: left"], person("renamed", "uid: other")]
    user_filter = "(&(|(mail=%s)(uid:caseExactMatch:=%s))(!(title=left)))"
    off = "InvalidAccessKeyId"
    port = free_port()
    with contextlib.ExitStack() as stack:
        typed, by_dn = (stack.enter_context(Server("data", **variables(port, user_filter))) for _ in range(2))
        # A key that was created for a DN lacks the typed name, like the keys of version 0.3.0.
        cases = [(typed, str, ["write", "read", off, off]), (by_dn, dn, ["write", "read", off, "write"])]
        stores = []
        with directory(tmp_path / "before", port, *before, staff(*names)):
            for node, name_of, _ in cases:
                store = store_of(node, tmp_path).fill()
                store.mc("idp ldap policy attach s readwrite --group", STAFF)
                store.mc("idp ldap policy attach s readonly --user", dn("leaves"))
                for name in names:
                    store.mc(f"idp ldap accesskey create s {name_of(name)} --access-key key-of-{name} --secret-key {SECRET}")
                stores.append(store)

        def rights():
            return [[store.may(f"key-of-{name}") for name in names] for store in stores]

        with directory(tmp_path / "after", port, *after, staff("stays", "retires", "renamed")) as log:
            wait_until(lambda: rights() == [expected for *_, expected in cases], 150, lambda: (rights(), typed.log_tail()))
            searches = re.findall(r'conn=(\d+) op=\d+ SRCH base="cn=', log.read_text())
            assert max(map(searches.count, searches)) == len(names)


def test_a_changed_password_of_the_lookup_account_is_not_tried_for_each_user(tmp_path):
    port, names = free_port(), [f"user{number}" for number in range(5)]
    entries = [*(person(name, f"uid: {name}") for name in names), staff(*names)]
    with Server("data", **variables(port)) as node:
        with directory(tmp_path / "before", port, *entries):
            store = store_of(node, tmp_path).fill()
            store.mc("idp ldap policy attach s readwrite --group", STAFF)
            for name in names:
                store.mc(f"idp ldap accesskey create s {name} --access-key key-of-{name} --secret-key {SECRET}")
        with directory(tmp_path / "after", port, *entries, lookup_password="new") as log:
            wait_until(lambda: "err=49" in log.read_text(), 150, node.log_tail)
            assert all("lookup account" in sign_in(node, name) for name in names)
            # On a busy machine, the first pause may end before the last sign-in.
            assert log.read_text().count("err=49") <= 2
            assert store.may("key-of-user0") == "write"


def test_concurrent_sign_ins_try_a_refused_password_once(tmp_path):
    port = free_port()
    with Server("data", **variables(port)) as node, directory(tmp_path / "ldap", port, lookup_password="new") as log:
        node.start()
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            assert all("lookup account" in answer for answer in pool.map(lambda _: sign_in(node, "ann"), range(6)))
        assert log.read_text().count("err=49") == 1


def test_keys_end_with_their_base_and_not_with_a_name_of_a_later_sign_in(tmp_path):
    port = free_port()
    staff_of_both = group("staff", "cn=ann,ou=north", "cn=ben,ou=south")
    before = [person("ann", "uid: ann", "mail: ann@example.org"), person("ben", "uid: ben", office="south"), staff_of_both]
    after = [person("ann", "uid: ann", "mail: new@example.org"), staff_of_both]
    settings = variables(port, "(|(uid=%s)(mail=%s))", USER_DN_SEARCH_BASE_DN="ou=north,dc=org;ou=south,dc=org")
    with Server("data", **settings) as node:
        with directory(tmp_path / "before", port, *before):
            store = store_of(node, tmp_path).fill()
            store.mc("idp ldap policy attach s readwrite --group", dn("staff", "groups"))
            for name, office in [("ann", "north"), ("ben", "south")]:
                store.mc(f"idp ldap accesskey create s {dn(name, office)} --access-key key-of-{name} --secret-key {SECRET}")
            session(node, "ann@example.org")
        with directory(tmp_path / "after", port, *after, units=("north", "groups")):
            wait_until(lambda: store.may("key-of-ben") == "InvalidAccessKeyId", 150, node.log_tail)
            session(node, "ann")
            assert store.may("key-of-ann") == "write"
