"""No object has annotations, and clients that copy them learn that."""

from bodies import MIB, assert_same, body
from errors import refused


def test_a_copy_in_parts_may_ask_for_annotations(s3, bucket):
    data = body(9 * MIB, "annotations")
    s3.put_object(Bucket=bucket, Key="source", Body=data)
    s3.copy({"Bucket": bucket, "Key": "source"}, bucket, "copy", {"AnnotationDirective": "COPY"})
    assert_same(s3.get_object(Bucket=bucket, Key="copy")["Body"].read(), data)


def test_an_existing_version_has_an_empty_list(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    named = {"Bucket": bucket, "Key": "key"}
    version = s3.put_object(**named)["VersionId"]
    with refused(501):
        s3.put_object_annotation(**named, AnnotationName="a", AnnotationPayload=b"x")
    with refused(404, "NoSuchAnnotation"):
        s3.get_object_annotation(**named, AnnotationName="a")
    s3.delete_object(**named)
    listed = s3.list_object_annotations(**named, VersionId=version)
    assert (listed["Annotations"], listed["AnnotationCount"], listed["ObjectVersionId"]) == ([], 0, version)
    with refused(404, "NoSuchKey"):
        s3.list_object_annotations(**named)
