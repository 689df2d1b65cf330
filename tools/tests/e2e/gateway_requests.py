"""Seeded requests that a bucket of MinIO and a gateway bucket both get, and the parts of their answers that must be equal."""

import random
import re
from urllib.parse import quote, unquote_plus
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import sigv4
from bodies import KIB, MIB, body, md5
from checksums import checksum, field, header

KEYS = ["a", "b.txt", "dir/one", "dir/two", "dir/sub/three", "dir-2", "a b+c%20&=?#", "ü/日本", "<'\">;", "tab\there", " edge ", "x" * 200]
REFUSED_KEY = "y" * 300
# MinIO answers 206 for the part or the end of an empty object.
EMPTY_ETAG = f'"{md5(b"")}"'
SIZES = [0, 1, 100, 5000, 256 * KIB, 256 * KIB + 1]
LARGE_SIZES = [4 * MIB + 1, 16 * MIB, 16 * MIB + 1, 33 * MIB]
STORED = {
    "content-type": ["text/plain; charset=utf-8", "application/x-test"],
    "cache-control": ["max-age=5"],
    "content-disposition": ['attachment; filename="Müller.pdf"'],
    "content-encoding": ["gzip"],
    "content-language": ["de"],
    "expires": ["Wed, 21 Oct 2037 07:28:00 GMT"],
    "x-amz-meta-name": ["é", "two  spaces", "日本\u3000語", "=?UTF-8?B?w6k=?=", "<&>"],
    "x-amz-meta-other_1": ["1", ""],
    "x-amz-storage-class": ["STANDARD", "REDUCED_REDUNDANCY"],
}
ALGORITHMS = ["CRC32", "SHA1", "SHA256"]
# Python computes these slowly.
FOR_SHORT_BODIES = ["CRC32C", "CRC64NVME"]
DATES = ["Sat, 01 Jan 2000 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"]
COMPARED_HEADERS = {*STORED, "etag", "content-length", "content-range", "x-amz-mp-parts-count", *map(header, ALGORITHMS + FOR_SHORT_BODIES)}


class Utf8(str):
    """The value of a header that `http.client` sends as UTF-8."""

    def encode(self, *_):
        return super().encode()


def document(answer):
    return ElementTree.fromstring(re.sub(rb' xmlns="[^"]*"', b"", answer.body, count=1))


def texts(element, *names):
    return {name: element.findtext(name) for name in names}


class Run:
    """The same seed gives the same requests, as long as the answers are the same. `seen` has the requests and answers of the last step."""

    def __init__(self, wire, bucket, seed, large_share):
        self.wire = wire
        self.bucket = bucket
        self.random = random.Random(seed)
        self.large_share = large_share
        self.etags = {}
        self.copied_differently = set()
        self.seen = []

    def step(self):
        weights = {self.put: 10, self.read: 24, self.list: 8, self.copy: 6, self.upload: 4, self.attributes: 4, self.delete: 1}
        weights[self.delete_many] = 1
        self.seen = []
        self.random.choices(list(weights), list(weights.values()))[0]()
        return self.seen

    def ask(self, method, key, query=None, headers=None, data=b""):
        """Returns the answer if it is a success."""
        sent = {name: Utf8(value.replace("BUCKET", self.bucket)) for name, value in (headers or {}).items()}
        answer = self.wire.request(method, f"/{self.bucket}/{key}", (query or {}).items(), sent, data, sigv4.UNSIGNED)
        shown = {name: value for name, value in (query or {}).items() if name not in ("uploadId", "continuation-token")}
        self.seen += [(method, key, shown, headers, len(data)), (answer.status, answer.code if answer.status >= 400 else None)]
        # A server that refuses a request early closes the connection.
        if answer.status >= 400:
            self.wire.close()
        return answer if answer.status < 300 else None

    def chance(self, share):
        return self.random.random() < share

    def some(self, choices, share):
        return {name: self.random.choice(values) for name, values in choices.items() if self.chance(share)}

    def key(self):
        return self.random.choice(KEYS)

    def etags_for(self, key):
        return [self.etags.get(key, '"1"'), '"0123456789abcdef0123456789abcdef"']

    def data(self):
        return body(self.random.choice(LARGE_SIZES if self.chance(self.large_share) else SIZES), self.random.random())

    def read_condition(self, key, prefix=""):
        etags = self.etags_for(key)
        conditions = {"if-match": etags, "if-none-match": etags, "if-modified-since": DATES[:1], "if-unmodified-since": DATES}
        name = self.random.choice(list(conditions))
        return self.some({prefix + name: conditions[name]}, 0.3)

    def write_condition(self, key):
        # This MinIO ignores If-Match for a key that does not exist.
        conditions = [{"if-none-match": "*"}, *({"if-match": etag} for etag in self.etags_for(key) if key in self.etags)]
        return self.random.choice(conditions) if self.chance(0.3) else {}

    def put(self):
        key = REFUSED_KEY if self.chance(0.03) else self.key()
        data = b"x" if key == REFUSED_KEY else self.data()
        condition = self.write_condition(key) if len(data) < 64 * KIB else {}
        headers = self.some(STORED, 0.3) | condition
        if self.chance(0.5):
            algorithm = self.random.choice(ALGORITHMS + (FOR_SHORT_BODIES if len(data) < 64 * KIB else []))
            headers[header(algorithm)] = checksum(algorithm, data)
        if self.chance(0.3):
            is_wrong = self.chance(0.3) and data and not condition and key != REFUSED_KEY
            headers["content-md5"] = checksum("MD5", b"other" if is_wrong else data)
        if answer := self.ask("PUT", key, {}, headers, data):
            self.note_written(key, answer.headers["etag"], headers)
            self.note_headers(answer)

    def note_written(self, key, etag, headers):
        self.etags[key] = etag
        # Unlike AWS, MinIO gives a copy the storage class of its source, and not its Expires.
        self.copied_differently.discard(key)
        if headers.keys() & {"expires", "x-amz-storage-class"}:
            self.copied_differently.add(key)

    def note_headers(self, answer):
        headers = {name.lower(): value for name, value in answer.headers.items() if name.lower() in COMPARED_HEADERS}
        # MinIO keeps a composite checksum in a copy that has no parts.
        if "-" not in headers["etag"]:
            headers = {name: value for name, value in headers.items() if "checksum" not in name or "-" not in value}
        self.seen.append(headers)

    def read(self):
        key = REFUSED_KEY if self.chance(0.02) else self.key()
        headers = self.read_condition(key)
        query = self.some({f"response-{name}": ["other"] for name in STORED if not name.startswith("x-")}, 0.05)
        if self.chance(0.3):
            ranges = ["0-0", "1-", "-7", "50-99", "0-99999999", "262143-262145", "4194300-5242890", "99999999-"]
            # Unlike HTTP, MinIO refuses a range before it looks at conditions.
            if self.etags.get(key) != EMPTY_ETAG:
                headers["range"] = f"bytes={'0-9' if headers else self.random.choice(ranges)}"
        elif self.chance(0.4) and not headers and self.etags.get(key) != EMPTY_ETAG:
            query["partNumber"] = str(self.random.randint(1, 3))
        # For a range or a part that is the whole object, only MinIO leaves out the checksum.
        if "range" not in headers and ("partNumber" not in query or "-" in self.etags.get(key, "")) and self.chance(0.6):
            headers["x-amz-checksum-mode"] = "ENABLED"
        if answer := self.ask(self.random.choice(["GET", "GET", "HEAD"]), key, query, headers):
            self.note_headers(answer)
            self.seen.append(md5(answer.body))

    def attributes(self):
        key = self.key()
        if answer := self.ask("GET", key, {"attributes": ""}, {"x-amz-object-attributes": "ETag,ObjectSize,ObjectParts,Checksum"}):
            root = document(answer)
            self.seen.append((root.findtext("ETag"), root.findtext("ObjectSize", "0")))
            # Unlike AWS, MinIO shows one part for an object without parts.
            if "-" in root.findtext("ETag"):
                self.seen.append(texts(root, "ObjectParts/PartsCount", *(f"Checksum/{field(name)}" for name in ALGORITHMS)))
                self.seen.append([texts(part, "PartNumber", "Size", *map(field, ALGORITHMS)) for part in root.iter("Part")])

    def copy(self):
        source = self.key()
        key = source if self.chance(0.3) else self.key()
        headers = {"x-amz-copy-source": f"/BUCKET/{quote(source)}"} | self.read_condition(source, "x-amz-copy-source-")
        if key == source or source in self.copied_differently or self.chance(0.5):
            headers |= self.some(STORED, 0.3) | {"x-amz-metadata-directive": "REPLACE", "x-amz-meta-other_1": str(self.random.random())}
        if answer := self.ask("PUT", key, {}, headers):
            self.note_written(key, document(answer).findtext("ETag"), headers)
            self.seen.append(self.etags[key])

    def upload(self):
        key = self.key()
        headers = self.some(STORED, 0.2) | self.some({"x-amz-checksum-algorithm": ALGORITHMS}, 0.5)
        algorithm = headers.get("x-amz-checksum-algorithm")
        if algorithm == "CRC32" and self.chance(0.5):
            headers["x-amz-checksum-type"] = "FULL_OBJECT"
        upload = {"uploadId": document(self.ask("POST", key, {"uploads": ""}, headers)).findtext("UploadId")}
        count = self.random.choice([1, 1, 2, 3] if self.large_share else [1, 1, 2])
        listed = "".join(self.part(key, upload, number, number == count, algorithm) for number in range(1, count + 1))
        self.seen.append([texts(part, "PartNumber", "ETag", "Size") for part in document(self.ask("GET", key, upload)).iter("Part")])
        completion = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        if self.chance(0.9) and (answer := self.ask("POST", key, upload, self.write_condition(key), completion)):
            self.note_written(key, document(answer).findtext("ETag"), headers)
            self.seen.append(texts(document(answer), "ETag", *map(field, ALGORITHMS + FOR_SHORT_BODIES)))
        else:
            self.ask("DELETE", key, upload)

    def part(self, key, upload, number, is_last, algorithm):
        query = upload | {"partNumber": str(number)}
        value = ""
        if is_last and self.etags and not algorithm and self.chance(0.4):
            source = {"x-amz-copy-source": f"/BUCKET/{quote(self.random.choice(list(self.etags)))}"}
            etag = document(self.ask("PUT", key, query, source)).findtext("ETag")
        else:
            data = self.data() + (b"." if is_last or self.chance(0.05) else bytes(5 * MIB))
            headers = {header(algorithm): checksum(algorithm, data)} if algorithm else {}
            value = "".join(f"<{field(algorithm)}>{text}</{field(algorithm)}>" for text in headers.values())
            etag = self.ask("PUT", key, query, headers, data).headers["etag"]
        return f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{value}</Part>"

    def delete(self):
        key = self.key()
        self.ask("DELETE", key)
        self.etags.pop(key, None)

    def delete_many(self):
        keys = self.random.sample(KEYS, 2)
        objects = "".join(f"<Object><Key>{escape(key)}</Key></Object>" for key in keys)
        data = f"<Delete><Quiet>{self.random.choice(['true', 'false'])}</Quiet>{objects}</Delete>".encode()
        answer = self.ask("POST", "", {"delete": ""}, {"content-md5": checksum("MD5", data)}, data)
        self.seen.append([(result.tag, result.findtext("Key")) for result in document(answer)])
        self.etags = {key: etag for key, etag in self.etags.items() if key not in keys}

    def list(self):
        kind, start = self.random.choice([({}, "marker"), ({"list-type": "2"}, "start-after"), ({"versions": ""}, "key-marker")])
        choices = {"prefix": ["dir", "dir/", "a ", "ü/", "none"], "delimiter": ["/", "/", "-"], "max-keys": ["2", "5", "1000"]}
        query = kind | self.some(choices | {"encoding-type": ["url"], "fetch-owner": ["true"]}, 0.4)
        if kind and self.chance(0.5):
            query["metadata"] = "true"
        if "prefix" not in query and self.chance(0.3):
            query[start] = self.random.choice(["a", "c", "e"])
        decode = unquote_plus if "encoding-type" in query else str
        # Where a page ends is the server's choice, so all pages together are compared.
        objects, prefixes, first = [], [], query
        for _ in range(2 * len(KEYS)):
            root = document(self.ask("GET", "", query))
            entries = [*root.iter("Contents"), *root.iter("Version")]
            common = [decode(prefix.text) for prefix in root.iterfind("CommonPrefixes/Prefix")]
            assert len(entries) + len(common) <= int(query.get("max-keys", 1000))
            for entry in entries:
                metadata = {item.tag.lower(): item.text for item in entry.iterfind("UserMetadata/*")}
                metadata.pop("x-amz-storage-class", None)
                facts = texts(entry, "ETag", "Size", "StorageClass", "VersionId", "IsLatest")
                objects.append((decode(entry.findtext("Key")), facts, metadata))
            prefixes += common
            if root.findtext("IsTruncated") != "true":
                break
            if token := root.findtext("NextContinuationToken"):
                query = query | {"continuation-token": token}
            else:
                marker = root.findtext("NextMarker") or root.findtext("NextKeyMarker") or entries[-1].findtext("Key")
                query = query | {start: decode(marker)}
        self.seen = [first, [key for key, *_ in objects], sorted(set(prefixes)), *objects, root.findtext("IsTruncated")]
