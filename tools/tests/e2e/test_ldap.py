"""Groups, names, filters and TLS of a real OpenLDAP."""

import contextlib
import json
import os
import re
import subprocess

import boto3
import httpx
import pytest

from bucketsd import TARGET, Bucketsd, free_port
from certificates import Authority
from errors import refused
from programs import running

# test_sign_in.py has the quick test with a directory.
pytestmark = pytest.mark.long

SLAPD = TARGET / "slapd"


def person(dn, name, *more):
    return [f"dn: {dn},ou=people,dc=org", "objectClass: inetOrgPerson", f"uid: {name}", "sn: Example", "userPassword: secret", *more]


def group(name, *members):
    return [f"dn: cn={name},ou=groups,dc=org", "objectClass: groupOfNames", f"cn: {name}", *(f"member: {dn},dc=org" for dn in members)]


def posix_group(name, number, *members):
    head = [f"dn: cn={name},ou=groups,dc=org", "objectClass: posixGroup", f"cn: {name}", f"gidNumber: {number}"]
    return head + [f"memberUid: {member}" for member in members]


ACCOUNT = ["objectClass: posixAccount", "uidNumber: 1000", "gidNumber: 100", "homeDirectory: /home/anna"]
ENTRIES = [
    ["dn: dc=org", "objectClass: dcObject", "objectClass: organization", "dc: org", "o: example"],
    *([f"dn: ou={unit},dc=org", "objectClass: organizationalUnit", f"ou: {unit}"] for unit in ("people", "groups")),
    person(r"cn=Example\, Anna (IT)", "Anna", "cn: Example, Anna (IT)", "mail: anna@example.org", "employeeType: staff", *ACCOUNT),
    person("uid=otto", "otto", "cn: Otto", "mail: otto@example.org"),
    # The directory spells her DN differently here. The last two groups contain each other.
    group("Storage Admins", r"CN=example\2C ANNA (it), OU=People", "uid=otto,ou=people"),
    group("Engineering", "cn=storage admins,ou=groups", "cn=everyone,ou=groups"),
    group("everyone", "cn=Engineering,ou=groups"),
    group("others", "uid=nobody,ou=people"),
    posix_group("primary", 100),
    posix_group("wheel", 101, "Anna"),
    # It has a user with the name of a group.
    posix_group("audio", 102, "everyone"),
]
GROUPS = ["storage-admins", "engineering", "everyone", "others", "primary", "wheel", "audio"]


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    """The settings of a server that answers only with TLS."""
    if not (SLAPD / "usr/sbin/slapd").exists():
        pytest.skip("there is no slapd")
    folder, port = tmp_path_factory.mktemp("ldap"), free_port()
    authority = Authority(folder)
    certificate, key = authority.issue("ldap")
    lines = [f'include "{SLAPD}/etc/ldap/schema/{schema}.schema"' for schema in ("core", "cosine", "inetorgperson", "nis")]
    lines += [f'modulepath "{SLAPD}/usr/lib/ldap"', "moduleload back_mdb", f"TLSCertificateFile {certificate}"]
    lines += [f"TLSCertificateKeyFile {key}", "security tls=1", "database mdb", "suffix dc=org", f"directory {folder}"]
    (folder / "slapd.conf").write_text("\n".join(lines) + "\n")
    (folder / "entries").write_text("".join("\n".join(entry) + "\n\n" for entry in ENTRIES))
    libraries = ":".join(map(str, [*SLAPD.glob("usr/lib/*-linux-gnu"), SLAPD / "usr/lib/ldap"]))
    slapd, environment = SLAPD / "usr/sbin/slapd", {**os.environ, "LD_LIBRARY_PATH": libraries}
    subprocess.run([slapd, "-Tadd", "-f", folder / "slapd.conf", "-l", folder / "entries"], env=environment, check=True)
    url = f"ldap://127.0.0.1:{port}"
    with running([slapd, "-f", folder / "slapd.conf", "-h", url, "-d", "0"], port, env=environment):
        settings = f'[ldap]\nurl = "{url}"\nusers = "ou=people,dc=org"\ngroups = "ou=groups,dc=org"\n'
        yield settings, f'ca_file = "{authority.pem}"\n'


@contextlib.contextmanager
def node_of(*settings):
    with Bucketsd().configure("".join(settings)) as node:
        yield node.format().start()


def sign_in(node, user, password="secret"):
    form = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": user, "LDAPPassword": password}
    return httpx.post(node.endpoint, data=form, timeout=60).text


def groups_of(node, user):
    """Without groups here, the refusal names those of the directory."""
    answer = sign_in(node, user).replace("&quot;", '"')
    found = re.search(r"and groups \[(.*)\]", answer)
    assert found, answer
    return re.findall(r'"(.*?)"', found[1])


def test_nested_groups_count_whatever_their_case_and_spaces(directory):
    with node_of(*directory, "nested_groups = true\n") as node:
        assert groups_of(node, " aNNA ") == ["Engineering", "Storage Admins", "everyone"]
        keys = {"aws_access_key_id": node.access_key, "aws_secret_access_key": node.secret_key}
        iam, s3 = boto3.client("iam", endpoint_url=node.endpoint, region_name="us-east-1", **keys), node.client()
        s3.create_bucket(Bucket="bucket")
        for name in GROUPS:
            allow = {"Effect": "Allow", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::bucket/{name}/${{aws:username}}"}
            iam.create_group(GroupName=name)
            iam.put_group_policy(GroupName=name, PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": allow}))
        answer = sign_in(node, " aNNA ")
        access, secret, token = (re.search(f"<{name}>(.*?)<", answer)[1] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
        anna = node.client(access, secret, session_token=token)
        for name in GROUPS:
            with contextlib.nullcontext() if name in GROUPS[:3] else refused(403, "AccessDenied"):
                anna.put_object(Bucket="bucket", Key=f"{name}/Anna")
        assert "password is wrong" in sign_in(node, "anna", "wrong")


def test_posix_groups_name_their_members_or_are_the_primary_one(directory):
    with node_of(*directory, 'group_member = "memberUid"\n') as node:
        assert groups_of(node, "anna") == ["primary", "wheel"]
        assert groups_of(node, "otto") == []


def test_own_filters_choose_users_and_groups(directory):
    filters = 'user_filter = "(&(employeeType=staff)(|(uid=%s)(mail=%s)))"\ngroup_filter = "(|(member=%d)(memberUid=%s))"\n'
    with node_of(*directory, filters, "nested_groups = true\n") as node:
        assert groups_of(node, "anna@example.org") == ["Engineering", "Storage Admins", "everyone", "wheel"]
        for user in ("otto", "otto@example.org", "an*"):
            assert "password is wrong" in sign_in(node, user)


def test_no_password_goes_to_a_server_with_an_unknown_certificate(directory):
    with node_of(directory[0]) as node:
        assert "UnknownIssuer" in sign_in(node, "anna")
