"""Requests for each construct of MinIO's S3 Select. A real MinIO gives the expected answers, but for the listed differences."""

import json
from typing import NamedTuple

from select_requests import ALL, AS_CSV, AS_JSON, COUNT, CSV, DOCUMENT, LINES, NO_HEADER, csv_with


class Case(NamedTuple):
    data: str
    form: dict
    sql: str = ALL
    output: dict = AS_JSON


ORDERS = (
    '{"id":1,"tags":["red","new"],"grid":[[1,2.0],[3.50]],"lines":[{"sku":"a","n":2},{"sku":"b","n":5}],'
    '"to":{"city":"Lima","zip code":"15"},'
    '"note":null,"code":"7","paid":true,"end":4,"case":"x","with":1,"größe":3,"Key":1,"key":2,"_1":"first","s":"own","only":1}\n'
    '{"id":2,"tags":[],"grid":[],"lines":[],"to":{"city":"Oslo"},'
    '"note":"late","code":"x","paid":false,"end":9,"case":"y","with":2,"größe":4,"key":4,"Key":3,"_1":"second","s":"mine"}\n'
)
STOCK = (
    "id,have,need,price,ok,seen,Name,name,twice,twice,unit price,a.b,rate\n"
    "1,9,10,2.50,t,2021-03-04T05:06:07.250Z,Lamp, lamp,a,b,3,p,NaN\n"
    "2,30,4,10.75,0,2020-01-01T00:00:00Z,Desk,it's,c,d,4,q,1.5\n"
)
# One expression on each line, or several with a semicolon between them.
CONSTANTS = """
1 + 2 * 3; 7 / 2; 7.0 / 2; -7 % 4; 7.5 % 2; .5 + 1.50; 1.5e3; 2 - -1; 2*-1; 1<-1; 1=-1; 1>=-1; 1!=-1; -(1 + 2); 007; 'it''s'; 'a._b'; '\\'
TRUE; false; NULL; MISSING; NOT NOT TRUE; NOT 1 = 2 AND 2 = 2 OR FALSE; NOT 1 IN (2, 3); 1 + 1 IN (2, 3); 2 BETWEEN 1 + 0 AND 3 AND TRUE
[1, 'a', NULL]; (1, 2); [[1, 2], [3, 4]]; [1, 2] = (1.0, 2); [1, 2] != [1, 3]; 2 IN [1, 2]; 2 IN [2]; 2 IN (2); (1, 2) IN ((1, 2), (3, 4))
NULL = NULL; NULL != 1; NULL = MISSING; MISSING = MISSING; NULL IN (1, NULL); 1 IN (2, NULL); 1 IS 1; 'a' IS NOT ''; TRUE IS NOT FALSE
CAST('2.7' AS INT); CAST(' 12 ' AS INTEGER); CAST('1e2' AS int); CAST(-2.7 AS INT); CAST('2.50' AS FLOAT); CAST(2.50 AS STRING)
CAST(TRUE AS STRING); CAST('True' AS BOOL); CAST('Inf' AS FLOAT) > 1; CAST('2020T' AS TIMESTAMP); CAST('2020-02-01T' AS TIMESTAMP)
CAST('2020-02-03T' AS TIMESTAMP); CAST('2020-02-03T04:05:00Z' AS TIMESTAMP); CAST('2020-02-03T00:00:00.120+05:30' AS TIMESTAMP)
SUBSTRING('äbcde', 0, 3); SUBSTRING('abcde', -2, 2); SUBSTRING('abcde' FROM 2 FOR 9); SUBSTRING('abc', 7); SUBSTRING('abc', 1, 0)
TRIM('  a '); TRIM(LEADING FROM ' a '); TRIM(TRAILING 'xy' FROM 'xaxy'); TRIM(BOTH '' FROM ' a '); upper('äb'); CHARACTER_LENGTH('日本')
COALESCE(NULL, NULL, 3); NULLIF(1, 2); NULLIF(1, '1'); 'abc' LIKE 'a%'; 'abc' NOT LIKE '_b_'; 'abc' LIKE 'a%' ESCAPE ''; '' LIKE '%'
DATE_ADD(day, 1.9, '2020-02-28T'); DATE_ADD(HOUR, -1, '2020T'); DATE_ADD(year, 1, '2020-03T')
DATE_ADD(second, 61, '2020-03-01T10:00-02:00')
DATE_DIFF(month, '2020-01-31T', '2020-02-01T'); DATE_DIFF(month, '2020-05-01T', '2020-01-31T'); DATE_DIFF(minute, '2020T', '2020-02T')
DATE_DIFF(year, '2019-05-05T10:00Z', '2020-05-05T09:00Z'); DATE_DIFF(year, '2021-05-04T', '2019-05-05T'); DATE_DIFF(day, '2021T', '2020T')
EXTRACT(TIMEZONE_MINUTE FROM '2020-01-01T00:00-03:30'); EXTRACT(second FROM '2020-01-01T00:00:09.9Z'); EXTRACT(YEAR FROM UTCNOW()) > 2000
"""
OF_ORDERS = """
s.tags; s.tags[0]; s.tags[*]; s.grid; s.grid[*][*]; s.grid[*][0]; s.grid[*][1]; s.lines[*].sku; s.lines[1].n; s.lines[*]['n'] AS n
s.to; s.to.*; s.to."zip code"; s.to['zip code'] AS zip; s['to'].city; s . to . city; s.absent; s.absent.deeper; s.absent[*]; s.tags[5].a
'new' IN s.tags; 'new' IN s.tags[*]; 'new' IN tags; 'new' IN (s.tags); NOT 'new' IN s.tags; 5 IN s.lines[*].n; 2 IN s.grid[*][*]
[1, 2] IN s.grid; 2 IN s.grid; 1 IN s.id; 1 IN s.absent; 'late' IN s.note; 'red' IN ('x', s.tags[0])
s.tags = ['red', 'new']; [s.id, s.code]
s.note = NULL; s.note != 'late'; s.only != 1; s.only = MISSING; s.only IS MISSING; s.only IS NOT NULL; s.note IS 'late'; s.paid IS TRUE
s.code = 7; s.code != 7; s.id = '1'; s.id IN ('1', 2); s.paid = 'true'; s.note = ''; NOT s.paid; -s.id; s.id / 2; (s.id + 2) / 2; s.id % 2
id; "id"; S3Object.id; s3object.to.city; "s".id; end; s.end; case; with; s."größe"; s.key; s.Key; s."Key"; _1; s._1; s
s.lines[*].*; s.id AS end; s.id AS 'two words'; s.id, s.id; s.id AS a, s.code AS a; s.id + 1, s.code, s.tags[0]; LOWER(s.to) LIKE '%lima%'
COUNT(s.*); COUNT(1); COUNT(s.note); SUM(s.id) / COUNT(*); MAX(s.end) / 2; MAX(s.id) - MIN(s.id) AS spread; [MIN(s.id), AVG(s.id)]
"""
OF_STOCK = """
s.have < s.need; s.have BETWEEN s.id AND s.need; s.have < '10'; s.id IN [1, 3]; s.id IN ('2'); s.id IN s.id; s.price = 2.5; s.rate > 1
s.ok = TRUE; FALSE = s.ok; s.price * 2; s.have / s.need; CAST(s.price AS INT); CAST(s.seen AS TIMESTAMP); DATE_ADD(day, s.have, s.seen)
s.Name; s.name; s.twice; s."unit price"; s['unit price'] AS p; "a.b" AS c; S3Object.id; s._2; s."_2"; _99; _99 IS NULL; _99 != 'a'
s.name IS NOT ''; SUM(s.have) / COUNT(*); SUM(s.price); MIN(s.price); AVG(s.have); s.*; *
"""
TABLES = """
S3Object[*]; s3object[*].lines[*]; S3Object[*].lines; S3Object[*]['lines'][*]; S3Object[*]."lines"[0]; S3Object[*].to; S3Object[*].to.city
S3Object[*].id; S3Object[*].note; "S3Object"; S3Object[*]._1
"""
CITIES = '[{"city":"Lima","_id":1},{"city":"Oslo","_id":2}]'
LARGE = json.dumps({"title": "t", "body": {"size": 3, "rows": [{"n": n, "text": "x" * 200} for n in range(15_000)]}})


def each(text: str) -> list[str]:
    return text.strip().replace("\n", "; ").split("; ")


def selecting(data: str, form: dict, expressions: str) -> list[Case]:
    return [Case(data, form, f"SELECT {one} FROM S3Object s", output) for one in each(expressions) for output in (AS_JSON, AS_CSV)]


def written(**options: str) -> Case:
    return Case('a;b, c,"d""e",,f§g,"h\ni"\n', NO_HEADER, ALL, {"CSV": options})


SAME = {
    "constants": selecting("{}\n", DOCUMENT, CONSTANTS),
    "lines": selecting(ORDERS, LINES, OF_ORDERS),
    "document": selecting(ORDERS, DOCUMENT, OF_ORDERS),
    "csv": selecting(STOCK, CSV, OF_STOCK),
    "tables": [
        Case(ORDERS.splitlines()[0], form, f"SELECT {items} FROM {table} AS t")
        for table in each(TABLES)
        for items in ("*", "COUNT(*)", "t._1, t.sku")
        for form in (LINES, DOCUMENT)
    ],
    "statements": [
        *(Case(ORDERS, DOCUMENT, f"SELECT {items} FROM S3Object[*].lines[*]") for items in ("*", "COUNT(*)", "sku", "S3Object.sku")),
        Case(ORDERS, DOCUMENT, "SELECT _1 FROM S3Object"),
        Case(ORDERS, DOCUMENT, "SELECT _1 FROM S3Object[*].id"),
        Case(ORDERS, DOCUMENT, "SELECT SUM(id), MIN(id), AVG(id) FROM S3Object WHERE id > 5"),
        Case(ORDERS, LINES, "select\n\tid from s3object where'new'in tags and paid limit 1"),
        Case(ORDERS, LINES, "SELECT id FROM S3Object LIMIT 0"),
        Case(ORDERS, LINES, "SELECT s.* FROM S3Object s"),
        Case('{"a":"cut \\ud83d 힣"}', DOCUMENT),
        *(Case(CITIES, DOCUMENT, f"SELECT s.city FROM S3Object[*]{path} s") for path in ("._1[*]", '."_1"[*]', "._1", "['_1'][1]", "")),
        *selecting(CITIES, DOCUMENT, "*; s._1[0]._id; s._1[*].city; COUNT(*)"),
        *selecting('1 "a" true', DOCUMENT, "*; _1; s._1"),
        *selecting('{"a":1,"a":2,"b":{"c":3,"C":4,"c":5}}', DOCUMENT, "s.a; s.b.c; s.b.C"),
        *selecting(LARGE, DOCUMENT, "s.title, s.body.size, s.body.rows[14999].n; 77 IN s.body.rows[*].n"),
        Case(LARGE, LINES, "SELECT s.title FROM S3Object s"),
        Case(f"a,{'x' * 3_000_000}\n", NO_HEADER, "SELECT _1 FROM S3Object"),
    ],
    "input": [
        *(Case(f"a,b{end}1,2{end}3,4{last}", csv_with(RecordDelimiter=end)) for end in ("~|", "§", "||", ";", "|\n") for last in ("", end)),
        Case("a,b\n1,2\n", csv_with(RecordDelimiter="\\n")),
        Case("a,b;1,2;\n", csv_with(RecordDelimiter=";")),
        Case("a|b~|1|2~|", csv_with(RecordDelimiter="~|", FieldDelimiter="|")),
        *(Case(f'a{gap}b\n°{gap}"x{gap}y"\n', csv_with(FieldDelimiter=gap)) for gap in "§、😀 \t|"),
        Case("a,b\nþx,üþ,þyþþzþ\n", csv_with(QuoteCharacter="þ", QuoteEscapeCharacter="þ")),
        Case('a,b\n"x,y"\n', csv_with(QuoteCharacter="")),
        *(Case(f'a,b\n"x{sign}"{sign}{sign}{sign}é",y{sign}z\n', csv_with(QuoteEscapeCharacter=sign)) for sign in "\\¬"),
        *(Case("a\n§1\n#2\n//3\n°4\n", csv_with(Comments=sign)) for sign in ("§", "", "//")),
        Case("a,b\n1,2\n", csv_with(FileHeaderInfo="use", FieldDelimiter="", RecordDelimiter="", QuoteEscapeCharacter="")),
        Case('a,b\n"the "big" one",5" nail\n', CSV),
        Case("a, b\n1, 2\n", CSV),
        Case("a, b\n1, 2\n", CSV, 'SELECT a, s." b", _2 FROM S3Object s'),
        Case("a,,a\n1,2,3\n4\n", CSV),
        Case("a,b\n1\n", CSV, "SELECT a, b FROM S3Object"),
        Case("a,b\n1,2\n \n,\n", CSV, COUNT),
        Case('{"a":"\\ud83d\\ude00\\/\\t","b":1E2,"c":-0.50}', LINES),
    ],
    "output": [
        written(),
        *(written(QuoteFields=word) for word in ("Always", "asneeded", "", "never")),
        *(written(FieldDelimiter=sign) for sign in ";§\t"),
        *(written(RecordDelimiter=sign) for sign in ("~|", "¶", "<END>")),
        written(QuoteCharacter="þ", QuoteFields="ALWAYS"),
        *(written(QuoteEscapeCharacter=sign) for sign in ("\\", "¬", "")),
        *(Case("1\n2\n", NO_HEADER, ALL, {"JSON": {"RecordDelimiter": sign}}) for sign in (",", "~|", "§", "")),
    ],
}
# An empty record would hide the mistake in these.
REFUSED = [
    *selecting(ORDERS, DOCUMENT, "t.id; s.lines.sku; s.id.n; s.to[0]; s.to[*]; s.tags[-1]; s.id IN; s.id IS; [1, 2; s.tags[*"),
    *(Case(ORDERS, DOCUMENT, f"SELECT * FROM S3Object{path}") for path in (".lines", "[*].to[*]", "[*].lines.sku", "[*][*]")),
    *selecting(STOCK, CSV, "t.id; s.absent; s.id[0]; s.id.*"),
    Case(CITIES, LINES, "SELECT s.city FROM S3Object s"),
]


def value(expression: str, output: dict = AS_CSV) -> Case:
    return Case('{"a.b":1,"Up":2,"rows":[{"n":1},{}]}', DOCUMENT, f"SELECT {expression} FROM S3Object s", output)


# The case, MinIO's answer, and ours: `None` is an error. docs/reference/select.md names their subjects.
DIFFERENT = [
    (value("1.0000001 = 1.0000002"), "true\n", "false\n"),
    (value("9223372036854774784 + 9223372036854774784"), "-2048\n", None),
    (value("CAST(2000000 AS FLOAT)"), "2e+06\n", "2000000\n"),
    (value("CAST(NULL AS STRING), 1"), "NULL,1\n", ",1\n"),
    (value("COALESCE(s.absent, 1)"), "\n", "1\n"),
    (value("COUNT(s.absent)"), "1\n", "0\n"),
    (value("'abxabc' LIKE '%a_c'"), "false\n", "true\n"),
    (value("DATE_ADD(month, 1, '2021-01-31T')"), "2021-03-03T\n", "2021-02-28T\n"),
    (value("CAST('2021T' AS TIMESTAMP) = '2021T'"), "false\n", "true\n"),
    (value("[1]"), "1\n", "[1]\n"),
    (value("s.up"), "\n", "2\n"),
    (value("s.rows[*].n"), '"[1,{}]"\n', '"[1,null]"\n'),
    (value("s.\"a.b\", s['Up']", AS_JSON), '{"b":1,"s[\'Up\']":2}\n', '{"a.b":1,"Up":2}\n'),
    (Case('{"a":1}', DOCUMENT, "SELECT s.*, 2 FROM S3Object s"), '{"_1":{"a":1},"_2":2}\n', '{"a":1,"_2":2}\n'),
    (Case('{"x":{"n":1}}', DOCUMENT, "SELECT * FROM S3Object[*].*"), '{"x":{"n":1}}\n', '{"n":1}\n'),
    (Case("{}", DOCUMENT, "SELECT * FROM S3Object[*].absent"), '{"_1":{}}\n', "{}\n"),
    (Case("a,b\n1,2\n", CSV, "SELECT s.a.b FROM S3Object s"), '{"b":"2"}\n', None),
    (Case('{"a":"<"}', DOCUMENT), '{"a":"\\u003c"}\n', '{"a":"<"}\n'),
    (Case('a\n"x\r\ny"\n', CSV), '{"a":"x\\ny"}\n', '{"a":"x\\r\\ny"}\n'),
    (Case("a\n[1]\n", CSV, "SELECT a FROM S3Object"), '{"a":[1]}\n', '{"a":"[1]"}\n'),
    (Case("a\n1,2\n", CSV), '{"a":"1"}\n', '{"a":"1","_2":"2"}\n'),
    (Case("a\n1\r2\n", CSV, COUNT, AS_CSV), "1\n", "2\n"),
    (Case('a\n"x" y\n"z"\n', CSV, COUNT, AS_CSV), "1\n", "2\n"),
    (Case("a||b\n1||2\n", csv_with(FieldDelimiter="||"), ALL, AS_CSV), "1,,2\n", "1,2\n"),
    (Case('a;"1;2";', csv_with(RecordDelimiter=";")), '{"a":"1\\n2"}\n', '{"a":"1;2"}\n'),
    (Case("it's\n", NO_HEADER, ALL, {"CSV": {"QuoteCharacter": "'"}}), "'it\"'s'\n", "'it''s'\n"),
    (Case("a\n", NO_HEADER, ALL, {"CSV": {"QuoteCharacter": "", "QuoteFields": "ALWAYS"}}), "\0a\0\n", '"a"\n'),
]
