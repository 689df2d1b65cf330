"""The rows of `test_conformance.py` for operations of buckets, and the documents that they send."""

import json

OWNER = "<ID>*</ID><DisplayName>000000000000</DisplayName>"
SCHEMA = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"'
FULL_CONTROL = f'<Grant><Grantee {SCHEMA} xsi:type="CanonicalUser">{OWNER}</Grantee><Permission>FULL_CONTROL</Permission></Grant>'
PUBLIC_READ = (
    f'<Grant><Grantee {SCHEMA} xsi:type="Group"><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>'
    "<Permission>READ</Permission></Grant>"
)
# An object of five bytes in a listing.
OBJECT = (
    "<LastModified>*</LastModified><ETag>{etag}</ETag><ChecksumAlgorithm>CRC32</ChecksumAlgorithm>"
    "<ChecksumType>FULL_OBJECT</ChecksumType><Size>5</Size>"
)
OTHER_OWNER = {"x-amz-expected-bucket-owner": "111111111111"}


def invalid(argument, value):
    return f"400 InvalidArgument ArgumentName={argument} ArgumentValue={value}"


def acl(*grants):
    grants = f"<AccessControlList>{''.join(grants)}</AccessControlList>"
    return f"<AccessControlPolicy><Owner>{OWNER}</Owner>{grants}</AccessControlPolicy>"


def location(region):
    return f"<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"


def tags(count, key="k", value="v"):
    tag = "".join(f"<Tag><Key>{key}{number}</Key><Value>{value}</Value></Tag>" for number in range(count))
    return f"<Tagging><TagSet>{tag}</TagSet></Tagging>"


def versioning(status, more=""):
    return f"<VersioningConfiguration><Status>{status}</Status>{more}</VersioningConfiguration>"


def encryption(algorithm, more="", after=""):
    default = f"<SSEAlgorithm>{algorithm}</SSEAlgorithm>{more}"
    rule = f"<ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault>{after}"
    return f"<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>"


def lifecycle(days=1, name="a", count=1, more=""):
    rule = f"<Filter></Filter><Status>Enabled</Status><Expiration><Days>{days}</Days></Expiration>{more}"
    names = [name] if count == 1 else range(count)
    rules = "".join(f"<Rule><ID>{name}</ID>{rule}</Rule>" for name in names)
    return f"<LifecycleConfiguration>{rules}</LifecycleConfiguration>"


def noncurrent(kept):
    limits = f"<NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>{kept}</NewerNoncurrentVersions>"
    return lifecycle(more=f"<NoncurrentVersionExpiration>{limits}</NoncurrentVersionExpiration>")


def lock(period=""):
    default = f"<DefaultRetention><Mode>GOVERNANCE</Mode>{period}</DefaultRetention>"
    rule = f"<Rule>{default}</Rule>" if period else ""
    return f"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"


def policy(action, resource):
    statement = {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": "arn:aws:s3:::" + resource}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def cors(method="GET", origin="*", count=1):
    rule = f"<CORSRule><AllowedMethod>{method}</AllowedMethod><AllowedOrigin>{origin}</AllowedOrigin></CORSRule>"
    return f"<CORSConfiguration>{rule * count}</CORSConfiguration>"


def website(index="index.html", more="", rules=0):
    rule = "<RoutingRule><Redirect><HostName>example.com</HostName></Redirect></RoutingRule>"
    more += f"<RoutingRules>{rule * rules}</RoutingRules>" if rules else ""
    return f"<WebsiteConfiguration><IndexDocument><Suffix>{index}</Suffix></IndexDocument>{more}</WebsiteConfiguration>"


def notification(event="s3:ObjectCreated:Put", count=1):
    rule = f"<QueueConfiguration><Queue>arn:minio:sqs::none:webhook</Queue><Event>{event}</Event></QueueConfiguration>"
    return f"<NotificationConfiguration>{rule * count}</NotificationConfiguration>"


def logging(target):
    target = f"<TargetBucket>{target}</TargetBucket><TargetPrefix>logs/</TargetPrefix>"
    return f"<BucketLoggingStatus><LoggingEnabled>{target}</LoggingEnabled></BucketLoggingStatus>"


def replication(target="backup", count=1):
    rule = f"<ID>a</ID><Prefix></Prefix><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::{target}</Bucket></Destination>"
    return f"<ReplicationConfiguration><Role></Role>{f'<Rule>{rule}</Rule>' * count}</ReplicationConfiguration>"


def ownership(value):
    return f"<OwnershipControls><Rule><ObjectOwnership>{value}</ObjectOwnership></Rule></OwnershipControls>"


def abac(status):
    return f"<AbacStatus><Status>{status}</Status></AbacStatus>"


def public_access_block(value):
    names = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
    settings = "".join(f"<{name}>{value}</{name}>" for name in names)
    return f"<PublicAccessBlockConfiguration>{settings}</PublicAccessBlockConfiguration>"


def one_bucket(name, region, after):
    details = f"<Name>{name}</Name><CreationDate>*</CreationDate><BucketRegion>{region}</BucketRegion><BucketArn>*</BucketArn>"
    buckets = f"<Buckets><Bucket>{details}</Bucket></Buckets>"
    return f"200 <ListAllMyBucketsResult><Owner>{OWNER}</Owner>{buckets}{after}</ListAllMyBucketsResult>"


ROWS = [
    ("ListBuckets", "GET /?prefix={locked}&max-buckets=10000", one_bucket("{locked}", "eu-west-1", "<Prefix>{locked}</Prefix>")),
    ("ListBuckets", "GET /?max-buckets=1", one_bucket("*", "*", "<ContinuationToken>*</ContinuationToken>")),
    ("ListBuckets", "GET /?max-buckets=0", invalid("max-buckets", "0")),
    ("ListBuckets", "GET /?max-buckets=10001", invalid("max-buckets", "10001")),
    ("CreateBucket", "PUT /{new}", "200", "", {"x-amz-bucket-namespace": "global"}),
    ("CreateBucket", "PUT /{shortest}", "200"),
    ("CreateBucket", "PUT /{longest}", "200"),
    ("CreateBucket", "PUT /{plain}", "200"),
    ("CreateBucket", "PUT /{plain}", "409 BucketAlreadyOwnedByYou", location("eu-west-1")),
    ("CreateBucket", "PUT /{locked}", "409 BucketAlreadyOwnedByYou"),
    ("CreateBucket", "PUT /{set}", "409 BucketAlreadyOwnedByYou"),
    ("CreateBucket", "PUT /{foreign}", "409 BucketAlreadyExists"),
    ("CreateBucket", "PUT /ab", "400 InvalidBucketName"),
    ("CreateBucket", "PUT /{longest}x", "400 InvalidBucketName"),
    ("CreateBucket", "PUT /Upper", "400 InvalidBucketName"),
    ("CreateBucket", "PUT /a..b", "400 InvalidBucketName"),
    ("CreateBucket", "PUT /192.168.0.1", "400 InvalidBucketName"),
    ("CreateBucket", "PUT /{none}", "400 MalformedXML", "<no"),
    ("CreateBucket", "PUT /{none}", "400 InvalidLocationConstraint LocationConstraint=eu_west", location("eu_west")),
    ("CreateBucket", "PUT /{none}", invalid("x-amz-object-ownership", "x"), "", {"x-amz-object-ownership": "x"}),
    ("CreateBucket", "PUT /{none}", "400 InvalidBucketAclWithObjectOwnership", "", {"x-amz-acl": "public-read"}),
    (
        "CreateBucket",
        "PUT /{none}",
        "501 NotImplemented Header=x-amz-bucket-namespace",
        "",
        {"x-amz-bucket-namespace": "account-regional"},
    ),
    ("HeadBucket", "HEAD /{plain}", "200"),
    ("HeadBucket", "HEAD /{none}", "404"),
    ("HeadBucket", "HEAD /{foreign}", "403"),
    ("HeadBucket", "HEAD /Upper", "400"),
    ("DeleteBucket", "DELETE /{empty}", "204"),
    ("DeleteBucket", "DELETE /{plain}", "409 BucketNotEmpty"),
    ("DeleteBucket", "DELETE /{none}", "404 NoSuchBucket"),
    ("DeleteBucket", "DELETE /{foreign}", "403 AccessDenied"),
    ("DeleteBucket", "DELETE /{plain}", "403 AccessDenied", "", OTHER_OWNER),
    ("GetBucketLocation", "GET /{plain}?location", "200 <LocationConstraint/>"),
    ("GetBucketLocation", "GET /{locked}?location", "200 <LocationConstraint>eu-west-1</LocationConstraint>"),
    ("GetBucketLocation", "GET /{none}?location", "404 NoSuchBucket"),
    (
        "ListObjects",
        "GET /{plain}?prefix=k",
        "200 <ListBucketResult><Name>{plain}</Name><Prefix>k</Prefix><Marker/><MaxKeys>1000</MaxKeys>"
        f"<IsTruncated>false</IsTruncated><Contents><Key>k</Key>{OBJECT}<Owner>{OWNER}</Owner><StorageClass>STANDARD</StorageClass>"
        "</Contents></ListBucketResult>",
    ),
    (
        "ListObjects",
        "GET /{set}?delimiter=/&max-keys=1&encoding-type=url&marker=A B",
        "200 <ListBucketResult><Name>{set}</Name><Prefix/><Marker>A%20B</Marker><NextMarker>a%20b/</NextMarker><MaxKeys>1</MaxKeys>"
        "<Delimiter>/</Delimiter><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>"
        "<CommonPrefixes><Prefix>a%20b/</Prefix></CommonPrefixes></ListBucketResult>",
    ),
    (
        "ListObjects",
        "GET /{plain}?max-keys=0",
        "200 <ListBucketResult><Name>{plain}</Name><Prefix/><Marker/><MaxKeys>0</MaxKeys><IsTruncated>false</IsTruncated>"
        "</ListBucketResult>",
    ),
    ("ListObjects", "GET /{plain}?max-keys=-1", invalid("max-keys", "-1")),
    ("ListObjects", "GET /{plain}?max-keys=2147483648", invalid("max-keys", "2147483648")),
    ("ListObjects", "GET /{plain}?encoding-type=x", invalid("encoding-type", "x")),
    ("ListObjects", "GET /{plain}?start-after=a", "400 InvalidArgument ArgumentName=start-after"),
    ("ListObjects", "GET /{plain}?continuation-token=a", "400 InvalidArgument ArgumentName=continuation-token"),
    ("ListObjects", "GET /{none}", "404 NoSuchBucket"),
    ("ListObjects", "GET /{foreign}", "403 AccessDenied"),
    (
        "ListObjectsV2",
        "GET /{plain}?list-type=2&prefix=k&continuation-token=&fetch-owner=true&start-after=a&max-keys=1001",
        "200 <ListBucketResult><Name>{plain}</Name><Prefix>k</Prefix><ContinuationToken/><StartAfter>a</StartAfter>"
        "<KeyCount>1</KeyCount><MaxKeys>1000</MaxKeys><IsTruncated>false</IsTruncated><Contents><Key>k</Key>"
        f"{OBJECT}<Owner>{OWNER}</Owner><StorageClass>STANDARD</StorageClass></Contents></ListBucketResult>",
    ),
    (
        "ListObjectsV2",
        "GET /{set}?list-type=2&delimiter=/&max-keys=1",
        "200 <ListBucketResult><Name>{set}</Name><Prefix/><NextContinuationToken>*</NextContinuationToken><KeyCount>1</KeyCount>"
        "<MaxKeys>1</MaxKeys><Delimiter>/</Delimiter><IsTruncated>true</IsTruncated><CommonPrefixes><Prefix>a b/</Prefix>"
        "</CommonPrefixes></ListBucketResult>",
    ),
    ("ListObjectsV2", "GET /{plain}?list-type=2&continuation-token=%", invalid("continuation-token", "%")),
    ("ListObjectsV2", "GET /{plain}?list-type=2&marker=a", "400 InvalidArgument ArgumentName=marker"),
    ("ListObjectsV2", "GET /{none}?list-type=2", "404 NoSuchBucket"),
    (
        "ListObjectVersions",
        "GET /{versioned}?versions",
        "200 <ListVersionsResult><Name>{versioned}</Name><Prefix/><KeyMarker/><VersionIdMarker/><MaxKeys>1000</MaxKeys>"
        "<IsTruncated>false</IsTruncated><DeleteMarker><Key>k</Key><VersionId>{marker}</VersionId><IsLatest>true</IsLatest>"
        f"<LastModified>*</LastModified><Owner>{OWNER}</Owner></DeleteMarker><Version><Key>k</Key><VersionId>{{old}}</VersionId>"
        f"<IsLatest>false</IsLatest>{OBJECT}<Owner>{OWNER}</Owner><StorageClass>STANDARD</StorageClass></Version>"
        "</ListVersionsResult>",
    ),
    (
        "ListObjectVersions",
        "GET /{versioned}?versions&max-keys=1",
        "200 <ListVersionsResult><Name>{versioned}</Name><Prefix/><KeyMarker/><VersionIdMarker/><NextKeyMarker>k</NextKeyMarker>"
        "<NextVersionIdMarker>{marker}</NextVersionIdMarker><MaxKeys>1</MaxKeys><IsTruncated>true</IsTruncated><DeleteMarker>"
        "<Key>k</Key><VersionId>{marker}</VersionId><IsLatest>true</IsLatest><LastModified>*</LastModified>"
        f"<Owner>{OWNER}</Owner></DeleteMarker></ListVersionsResult>",
    ),
    (
        "ListObjectVersions",
        "GET /{versioned}?versions&max-keys=0",
        "200 <ListVersionsResult><Name>{versioned}</Name><Prefix/><KeyMarker/><VersionIdMarker/><MaxKeys>0</MaxKeys>"
        "<IsTruncated>false</IsTruncated></ListVersionsResult>",
    ),
    ("ListObjectVersions", "GET /{versioned}?versions&version-id-marker={old}", invalid("version-id-marker", "{old}")),
    ("ListObjectVersions", "GET /{none}?versions", "404 NoSuchBucket"),
    ("PutBucketVersioning", "PUT /{changing}?versioning", "200", versioning("Enabled")),
    ("PutBucketVersioning", "PUT /{plain}?versioning", "400 MalformedXML", versioning("Off")),
    ("PutBucketVersioning", "PUT /{plain}?versioning", "400 IllegalVersioningConfigurationException", "<VersioningConfiguration/>"),
    ("PutBucketVersioning", "PUT /{plain}?versioning", "400 MissingRequestBodyError"),
    (
        "PutBucketVersioning",
        "PUT /{plain}?versioning",
        "501 NotImplemented",
        versioning("Enabled", "<MfaDelete>Enabled</MfaDelete>"),
    ),
    ("PutBucketVersioning", "PUT /{locked}?versioning", "409 InvalidBucketState", versioning("Suspended")),
    ("PutBucketVersioning", "PUT /{none}?versioning", "404 NoSuchBucket", versioning("Enabled")),
    ("GetBucketVersioning", "GET /{plain}?versioning", "200 <VersioningConfiguration/>"),
    ("GetBucketVersioning", "GET /{versioned}?versioning", "200 " + versioning("Enabled")),
    ("GetBucketVersioning", "GET /{none}?versioning", "404 NoSuchBucket"),
    ("PutBucketTagging", "PUT /{changing}?tagging", "204", tags(50)),
    ("PutBucketTagging", "PUT /{plain}?tagging", "400 BadRequest", tags(51)),
    ("PutBucketTagging", "PUT /{plain}?tagging", "400 InvalidTag TagKey=aws:0", tags(1, key="aws:")),
    ("PutBucketTagging", "PUT /{plain}?tagging", "400 MissingRequestBodyError"),
    ("PutBucketTagging", "PUT /{plain}?tagging", "400 InvalidRequest", tags(1), {"x-amz-sdk-checksum-algorithm": "CRC32"}),
    ("PutBucketTagging", "PUT /{plain}?tagging", "400 MalformedXML", "<Tagging/>"),
    ("PutBucketTagging", "PUT /{none}?tagging", "404 NoSuchBucket", tags(1)),
    ("GetBucketTagging", "GET /{set}?tagging", "200 " + tags(1)),
    ("GetBucketTagging", "GET /{plain}?tagging", "404 NoSuchTagSet"),
    ("DeleteBucketTagging", "DELETE /{changing}?tagging", "204"),
    ("DeleteBucketTagging", "DELETE /{none}?tagging", "404 NoSuchBucket"),
    ("PutBucketAbac", "PUT /{changing}?abac", "200", abac("Enabled")),
    ("PutBucketAbac", "PUT /{plain}?abac", "400 MalformedXML", "<AbacStatus/>"),
    ("PutBucketAbac", "PUT /{plain}?abac", "400 MissingRequestBodyError"),
    ("PutBucketAbac", "PUT /{none}?abac", "404 NoSuchBucket", abac("Enabled")),
    ("GetBucketAbac", "GET /{plain}?abac", "200 " + abac("Disabled")),
    ("GetBucketAbac", "GET /{none}?abac", "404 NoSuchBucket"),
    ("PutBucketEncryption", "PUT /{changing}?encryption", "200", encryption("AES256")),
    ("PutBucketEncryption", "PUT /{plain}?encryption", "400 MalformedXML", encryption("DES")),
    ("PutBucketEncryption", "PUT /{plain}?encryption", "400 MissingRequestBodyError"),
    (
        "PutBucketEncryption",
        "PUT /{plain}?encryption",
        "400 InvalidArgument ArgumentName=ApplyServerSideEncryptionByDefault",
        encryption("AES256", "<KMSMasterKeyID>a</KMSMasterKeyID>"),
    ),
    ("PutBucketEncryption", "PUT /{none}?encryption", "404 NoSuchBucket", encryption("AES256")),
    (
        "GetBucketEncryption",
        "GET /{set}?encryption",
        "200 " + encryption("AES256", after="<BucketKeyEnabled>false</BucketKeyEnabled>"),
    ),
    ("GetBucketEncryption", "GET /{plain}?encryption", "404 ServerSideEncryptionConfigurationNotFoundError"),
    ("DeleteBucketEncryption", "DELETE /{changing}?encryption", "204"),
    ("DeleteBucketEncryption", "DELETE /{none}?encryption", "404 NoSuchBucket"),
    ("PutBucketLifecycleConfiguration", "PUT /{changing}?lifecycle", "200", lifecycle(count=1000)),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 MalformedXML", lifecycle(count=1001)),
    ("PutBucketLifecycleConfiguration", "PUT /{changing}?lifecycle", "200", lifecycle(name="a" * 255)),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 InvalidArgument", lifecycle(name="a" * 256)),
    ("PutBucketLifecycleConfiguration", "PUT /{changing}?lifecycle", "200", noncurrent(kept=100)),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 InvalidArgument", noncurrent(kept=101)),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 InvalidArgument", lifecycle(days=0)),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 MalformedXML", lifecycle(days="x")),
    ("PutBucketLifecycleConfiguration", "PUT /{plain}?lifecycle", "400 MissingRequestBodyError"),
    (
        "PutBucketLifecycleConfiguration",
        "PUT /{plain}?lifecycle",
        "400 InvalidStorageClass",
        lifecycle(more="<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>"),
    ),
    ("PutBucketLifecycleConfiguration", "PUT /{none}?lifecycle", "404 NoSuchBucket", lifecycle()),
    ("GetBucketLifecycleConfiguration", "GET /{set}?lifecycle", "200 " + lifecycle()),
    ("GetBucketLifecycleConfiguration", "GET /{plain}?lifecycle", "404 NoSuchLifecycleConfiguration"),
    ("DeleteBucketLifecycle", "DELETE /{changing}?lifecycle", "204"),
    ("DeleteBucketLifecycle", "DELETE /{none}?lifecycle", "404 NoSuchBucket"),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", "200", lock("<Days>36500</Days>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", invalid("Days", "36501"), lock("<Days>36501</Days>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", "200", lock("<Years>100</Years>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", invalid("Years", "101"), lock("<Years>101</Years>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", invalid("Days", "0"), lock("<Days>0</Days>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", "400 MalformedXML", lock("<Days>1</Days><Years>1</Years>")),
    ("PutObjectLockConfiguration", "PUT /{changing}?object-lock", "400 MissingRequestBodyError"),
    ("PutObjectLockConfiguration", "PUT /{plain}?object-lock", "409 InvalidBucketState", lock()),
    ("GetObjectLockConfiguration", "GET /{locked}?object-lock", "200 " + lock()),
    ("GetObjectLockConfiguration", "GET /{set}?object-lock", "200 " + lock("<Days>1</Days>")),
    ("GetObjectLockConfiguration", "GET /{plain}?object-lock", "404 ObjectLockConfigurationNotFoundError"),
    ("PutBucketPolicy", "PUT /{changing}?policy", "204", policy("s3:GetObject", "{changing}/*")),
    ("PutBucketPolicy", "PUT /{plain}?policy", "400 MalformedPolicy", policy("s3:GetObject", "{versioned}/*")),
    ("PutBucketPolicy", "PUT /{plain}?policy", "400 MalformedPolicy", policy("s3:Fly", "{plain}/*")),
    ("PutBucketPolicy", "PUT /{plain}?policy", "400 MalformedPolicy", policy("s3:GetObject", "{plain}/" + "a" * 20_480)),
    ("PutBucketPolicy", "PUT /{plain}?policy", "400 MalformedPolicy", "{}"),
    ("PutBucketPolicy", "PUT /{none}?policy", "404 NoSuchBucket", policy("s3:GetObject", "{none}/*")),
    (
        "PutBucketPolicy",
        "PUT /{foreign}?policy",
        "405 MethodNotAllowed ResourceType=BUCKETPOLICY Method=PUT",
        policy("s3:GetObject", "{foreign}/*"),
    ),
    ("GetBucketPolicy", "GET /{set}?policy", "200 " + policy("s3:GetObject", "{set}/*")),
    ("GetBucketPolicy", "GET /{plain}?policy", "404 NoSuchBucketPolicy"),
    ("GetBucketPolicy", "GET /{foreign}?policy", "405 MethodNotAllowed ResourceType=BUCKETPOLICY Method=GET"),
    ("GetBucketPolicyStatus", "GET /{set}?policyStatus", "200 <PolicyStatus><IsPublic>true</IsPublic></PolicyStatus>"),
    ("GetBucketPolicyStatus", "GET /{plain}?policyStatus", "404 NoSuchBucketPolicy"),
    ("DeleteBucketPolicy", "DELETE /{changing}?policy", "204"),
    ("DeleteBucketPolicy", "DELETE /{none}?policy", "404 NoSuchBucket"),
    ("DeleteBucketPolicy", "DELETE /{foreign}?policy", "405 MethodNotAllowed ResourceType=BUCKETPOLICY Method=DELETE"),
    ("GetBucketAcl", "GET /{plain}?acl", "200 " + acl(FULL_CONTROL)),
    ("GetBucketAcl", "GET /{set}?acl", "200 " + acl(PUBLIC_READ, FULL_CONTROL)),
    ("GetBucketAcl", "GET /{none}?acl", "404 NoSuchBucket"),
    ("PutBucketAcl", "PUT /{plain}?acl", "200", "", {"x-amz-acl": "private"}),
    ("PutBucketAcl", "PUT /{set}?acl", "200", "", {"x-amz-acl": "public-read"}),
    ("PutBucketAcl", "PUT /{plain}?acl", "400 AccessControlListNotSupported", "", {"x-amz-acl": "public-read"}),
    ("PutBucketAcl", "PUT /{plain}?acl", invalid("x-amz-acl", "everybody"), "", {"x-amz-acl": "everybody"}),
    ("PutBucketAcl", "PUT /{set}?acl", invalid("id", "x"), "", {"x-amz-grant-read": 'id="x"'}),
    (
        "PutBucketAcl",
        "PUT /{set}?acl",
        "400 UnresolvableGrantByEmailAddress",
        "",
        {"x-amz-grant-read": 'emailAddress="a@example.com"'},
    ),
    ("PutBucketAcl", "PUT /{set}?acl", "400 MalformedACLError", "<AccessControlPolicy/>"),
    ("PutBucketAcl", "PUT /{set}?acl", "400 MalformedACLError", acl(PUBLIC_READ.replace("READ", "FLY"))),
    ("PutBucketAcl", "PUT /{plain}?acl", "400 MissingSecurityHeader MissingHeaderName=x-amz-acl"),
    ("PutBucketAcl", "PUT /{set}?acl", "400 UnexpectedContent", acl(PUBLIC_READ), {"x-amz-acl": "public-read"}),
    ("PutBucketCors", "PUT /{changing}?cors", "200", cors(count=100)),
    ("PutBucketCors", "PUT /{plain}?cors", "400 MalformedXML", cors(count=101)),
    ("PutBucketCors", "PUT /{plain}?cors", "400 InvalidRequest", cors(method="PATCH")),
    ("PutBucketCors", "PUT /{plain}?cors", "400 InvalidRequest", cors(origin="*.*")),
    ("PutBucketCors", "PUT /{plain}?cors", "400 MissingRequestBodyError"),
    ("PutBucketCors", "PUT /{none}?cors", "404 NoSuchBucket", cors()),
    ("GetBucketCors", "GET /{set}?cors", "200 " + cors()),
    ("GetBucketCors", "GET /{plain}?cors", "404 NoSuchCORSConfiguration"),
    ("DeleteBucketCors", "DELETE /{changing}?cors", "204"),
    ("DeleteBucketCors", "DELETE /{none}?cors", "404 NoSuchBucket"),
    ("PutBucketWebsite", "PUT /{changing}?website", "200", website(rules=50)),
    ("PutBucketWebsite", "PUT /{plain}?website", "400 InvalidRequest", website(rules=51)),
    ("PutBucketWebsite", "PUT /{plain}?website", invalid("IndexDocument", "a/b"), website("a/b")),
    (
        "PutBucketWebsite",
        "PUT /{plain}?website",
        invalid("RedirectAllRequestsTo", "example.com"),
        website(more="<RedirectAllRequestsTo><HostName>example.com</HostName></RedirectAllRequestsTo>"),
    ),
    ("PutBucketWebsite", "PUT /{plain}?website", "400 MissingRequestBodyError"),
    ("PutBucketWebsite", "PUT /{none}?website", "404 NoSuchBucket", website()),
    ("GetBucketWebsite", "GET /{set}?website", "200 " + website()),
    ("GetBucketWebsite", "GET /{plain}?website", "404 NoSuchWebsiteConfiguration"),
    ("DeleteBucketWebsite", "DELETE /{changing}?website", "204"),
    ("DeleteBucketWebsite", "DELETE /{none}?website", "404 NoSuchBucket"),
    ("PutBucketNotificationConfiguration", "PUT /{changing}?notification", "200", "<NotificationConfiguration/>"),
    (
        "PutBucketNotificationConfiguration",
        "PUT /{plain}?notification",
        invalid("Queue", "arn:minio:sqs::none:webhook"),
        notification(count=100),
    ),
    ("PutBucketNotificationConfiguration", "PUT /{plain}?notification", "400 MalformedXML", notification(count=101)),
    ("PutBucketNotificationConfiguration", "PUT /{plain}?notification", invalid("Event", "s3:Fly"), notification("s3:Fly")),
    ("PutBucketNotificationConfiguration", "PUT /{plain}?notification", "400 MissingRequestBodyError"),
    ("PutBucketNotificationConfiguration", "PUT /{none}?notification", "404 NoSuchBucket", "<NotificationConfiguration/>"),
    ("GetBucketNotificationConfiguration", "GET /{plain}?notification", "200 <NotificationConfiguration/>"),
    (
        "GetBucketNotificationConfiguration",
        "GET /{set}?notification",
        "200 <NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>",
    ),
    ("GetBucketNotificationConfiguration", "GET /{none}?notification", "404 NoSuchBucket"),
    ("PutBucketReplication", "PUT /{changing}?replication", "200", replication(count=1000)),
    ("PutBucketReplication", "PUT /{versioned}?replication", "400 MalformedXML", replication(count=1001)),
    ("PutBucketReplication", "PUT /{plain}?replication", "400 InvalidRequest", replication()),
    ("PutBucketReplication", "PUT /{versioned}?replication", "400 InvalidRequest", replication("unknown")),
    ("PutBucketReplication", "PUT /{versioned}?replication", "400 MalformedXML", "<ReplicationConfiguration/>"),
    ("PutBucketReplication", "PUT /{versioned}?replication", "400 MissingRequestBodyError"),
    ("GetBucketReplication", "GET /{set}?replication", "200 " + replication()),
    ("GetBucketReplication", "GET /{plain}?replication", "404 ReplicationConfigurationNotFoundError"),
    ("DeleteBucketReplication", "DELETE /{changing}?replication", "204"),
    ("DeleteBucketReplication", "DELETE /{none}?replication", "404 NoSuchBucket"),
    ("PutBucketLogging", "PUT /{changing}?logging", "200", "<BucketLoggingStatus/>"),
    ("PutBucketLogging", "PUT /{plain}?logging", "400 InvalidTargetBucketForLogging TargetBucket={none}", logging("{none}")),
    ("PutBucketLogging", "PUT /{plain}?logging", "400 MalformedXML", logging("")),
    ("PutBucketLogging", "PUT /{plain}?logging", "400 MissingRequestBodyError"),
    ("GetBucketLogging", "GET /{plain}?logging", "200 <BucketLoggingStatus/>"),
    ("GetBucketLogging", "GET /{set}?logging", "200 " + logging("{changing}")),
    ("GetBucketLogging", "GET /{none}?logging", "404 NoSuchBucket"),
    ("GetBucketOwnershipControls", "GET /{plain}?ownershipControls", "200 " + ownership("BucketOwnerEnforced")),
    ("GetBucketOwnershipControls", "GET /{set}?ownershipControls", "404 OwnershipControlsNotFoundError"),
    ("PutBucketOwnershipControls", "PUT /{changing}?ownershipControls", "200", ownership("BucketOwnerEnforced")),
    ("PutBucketOwnershipControls", "PUT /{plain}?ownershipControls", "400 MalformedXML", ownership("Nobody")),
    ("PutBucketOwnershipControls", "PUT /{plain}?ownershipControls", "400 MissingRequestBodyError"),
    (
        "PutBucketOwnershipControls",
        "PUT /{set}?ownershipControls",
        "400 InvalidBucketAclWithObjectOwnership",
        ownership("BucketOwnerEnforced"),
    ),
    ("DeleteBucketOwnershipControls", "DELETE /{changing}?ownershipControls", "204"),
    ("DeleteBucketOwnershipControls", "DELETE /{none}?ownershipControls", "404 NoSuchBucket"),
    ("GetPublicAccessBlock", "GET /{set}?publicAccessBlock", "200 " + public_access_block("false")),
    ("GetPublicAccessBlock", "GET /{plain}?publicAccessBlock", "404 NoSuchPublicAccessBlockConfiguration"),
    ("PutPublicAccessBlock", "PUT /{changing}?publicAccessBlock", "200", public_access_block("false")),
    ("PutPublicAccessBlock", "PUT /{plain}?publicAccessBlock", "400 MalformedXML", public_access_block("x")),
    ("PutPublicAccessBlock", "PUT /{plain}?publicAccessBlock", "400 MissingRequestBodyError"),
    ("DeletePublicAccessBlock", "DELETE /{changing}?publicAccessBlock", "204"),
    ("DeletePublicAccessBlock", "DELETE /{none}?publicAccessBlock", "404 NoSuchBucket"),
    ("none", "PATCH /{plain}", "405 MethodNotAllowed ResourceType=BUCKET Method=PATCH"),
    ("none", "DELETE /", "405 MethodNotAllowed ResourceType=SERVICE Method=DELETE"),
]
