package main

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/madmin-go/v3"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"github.com/minio/minio-go/v7/pkg/notification"
	"github.com/minio/minio-go/v7/pkg/sse"
	"github.com/minio/minio-go/v7/pkg/tags"
)

const gone = "no-such-bucket"

func newBucket(name string) string {
	must(s3.MakeBucket(ctx, name, minio.MakeBucketOptions{Region: "us-east-1"}))
	return name
}

func buckets() {
	const bucket = "plain"
	exists := func(name string, expected bool) {
		found, err := s3.BucketExists(ctx, bucket)
		saw("bucket: "+name, expected, found, err)
	}
	readTags := func(name string, wrote any) {
		found, err := s3.GetBucketTagging(ctx, bucket)
		if err != nil {
			did("tags: "+name, err)
			return
		}
		saw("tags: "+name, wrote, found.ToMap(), nil)
	}
	exists("not yet", false)
	did("bucket: create", s3.MakeBucket(ctx, bucket, minio.MakeBucketOptions{Region: "us-east-1"}))
	exists("created", true)
	region, err := s3.GetBucketLocation(ctx, bucket)
	saw("bucket: region", "us-east-1", region, err)
	did("bucket: make private", s3.SetBucketPolicy(ctx, bucket, ""))
	readTags("none", nil)
	for number, wanted := range []map[string]string{{"team": "a b", "cost-center": "1/2:3"}, {"empty": ""}} {
		set, err := tags.NewTags(wanted, false)
		must(err)
		did(fmt.Sprint("tags: write ", number), s3.SetBucketTagging(ctx, bucket, set))
		readTags(fmt.Sprint("read ", number), wanted)
	}
	did("tags: remove", s3.RemoveBucketTagging(ctx, bucket))
	readTags("removed", nil)

	// force_destroy
	must(s3.EnableVersioning(ctx, bucket))
	for _, key := range []string{"a", "a", "folder/", "folder/b c"} {
		_, err := s3.PutObject(ctx, bucket, key, strings.NewReader(""), 0, minio.PutObjectOptions{})
		must(err)
	}
	must(s3.RemoveObject(ctx, bucket, "a", minio.RemoveObjectOptions{}))
	err = s3.RemoveBucket(ctx, bucket)
	saw("bucket: remove with objects", true, err != nil && strings.Contains(err.Error(), "empty"), nil)
	versions := s3.ListObjects(ctx, bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true})
	for failure := range s3.RemoveObjects(ctx, bucket, versions, minio.RemoveObjectsOptions{GovernanceBypass: true}) {
		did("bucket: remove "+failure.ObjectName, failure.Err)
	}
	did("bucket: remove", s3.RemoveBucket(ctx, bucket))
	exists("removed", false)
}

func bucketPolicies() {
	bucket := newBucket("public")
	const read = `"s3:GetBucketLocation","s3:ListBucket"`
	const write = `"s3:AbortMultipartUpload","s3:DeleteObject","s3:ListMultipartUploadParts","s3:PutObject"`
	const both = `"Resource":["arn:aws:s3:::public","arn:aws:s3:::public/*"]`
	for _, row := range [][2]string{
		{"one action", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::public/*"}`},
		{"two statements", `{"Sid":"List","Effect":"Allow","Principal":{"AWS":["*"]},"Action":[` + read + `],"Resource":["arn:aws:s3:::public"]},
			{"Sid":"","Effect":"Allow","Principal":{"AWS":["*"]},"Action":[` + write + `],"Resource":["arn:aws:s3:::public/*"]}`},
		{"all actions", `{"Sid":"All","Effect":"Allow","Principal":"*","Action":["s3:*"],` + both + `}`},
		{"actions of the account", `{"Sid":"All","Effect":"Allow","Principal":"*","Action":[` + read + `,` + write + `,"s3:GetObject",
			"s3:CreateBucket","s3:DeleteBucket","s3:DeleteBucketPolicy","s3:GetBucketNotification","s3:GetBucketPolicy","s3:HeadBucket",
			"s3:ListAllMyBuckets","s3:ListBucketMultipartUploads","s3:ListenBucketNotification","s3:PutBucketNotification",
			"s3:PutBucketPolicy"],` + both + `}`},
		{"conditions", `{"Effect":"Allow","Principal":{"AWS":"*"},"Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::public"],
			"Condition":{"StringEquals":{"s3:prefix":["b/","a/"]},"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}},
			{"Effect":"Deny","Principal":"*","Action":["s3:PutObject"],"Resource":["arn:aws:s3:::public/*"],
			"Condition":{"Bool":{"aws:SecureTransport":"false"}}}`},
		{"a user's name", `{"Effect":"Allow","Principal":{"AWS":["alice"]},"Action":["s3:GetObject"],"Resource":["arn:aws:s3:::public/*"]}`},
	} {
		text := document(row[1])
		did("bucket policy: write "+row[0], s3.SetBucketPolicy(ctx, bucket, text))
		found, err := s3.GetBucketPolicy(ctx, bucket)
		saw("bucket policy: read "+row[0], parsed(text), parsed(found), err)
	}
	did("bucket policy: remove", s3.SetBucketPolicy(ctx, bucket, ""))
	found, err := s3.GetBucketPolicy(ctx, bucket)
	saw("bucket policy: removed", "", found, err)
	_, err = s3.GetBucketPolicy(ctx, gone)
	did("bucket policy: no bucket", err)
}

func document(statements string) string {
	return `{"Version":"2012-10-17","Statement":[` + statements + `]}`
}

func parsed(text string) (value any) {
	if json.Unmarshal([]byte(text), &value) != nil {
		return text
	}
	return value
}

func versioning() {
	bucket := newBucket("versions")
	read := func(name string, wrote minio.BucketVersioningConfiguration) {
		found, err := s3.GetBucketVersioning(ctx, bucket)
		found.XMLName = xml.Name{}
		saw("versioning: read "+name, wrote, found, err)
	}
	read("none", minio.BucketVersioningConfiguration{})
	write := func(name string, wanted minio.BucketVersioningConfiguration) {
		did("versioning: write "+name, s3.SetBucketVersioning(ctx, bucket, wanted))
		read(name, wanted)
	}
	write("enabled", minio.BucketVersioningConfiguration{Status: "Enabled"})
	excluded := []minio.ExcludedPrefix{{Prefix: "tmp/"}, {Prefix: "*/_temporary/"}}
	write("exclusions", minio.BucketVersioningConfiguration{Status: "Enabled", ExcludedPrefixes: excluded, ExcludeFolders: true})
	write("enabled again", minio.BucketVersioningConfiguration{Status: "Enabled"})
	write("suspended", minio.BucketVersioningConfiguration{Status: "Suspended"})
}

func locks() {
	read := func(name, bucket string, wrote any) {
		enabled, mode, validity, unit, err := s3.GetObjectLockConfig(ctx, bucket)
		saw("lock: "+name, wrote, []any{enabled, mode, validity, unit}, err)
	}
	read("none", newBucket("unlocked"), nil)
	const bucket = "locked"
	did("lock: create", s3.MakeBucket(ctx, bucket, minio.MakeBucketOptions{ObjectLocking: true}))
	read("created", bucket, []any{"Enabled", nil, nil, nil})
	for _, unit := range []minio.ValidityUnit{minio.Days, minio.Years} {
		mode, validity := minio.Governance, uint(2)
		did("lock: write "+unit.String(), s3.SetObjectLockConfig(ctx, bucket, &mode, &validity, &unit))
		read("read "+unit.String(), bucket, []any{"Enabled", mode, validity, unit})
	}
	did("lock: remove the retention", s3.SetObjectLockConfig(ctx, bucket, nil, nil, nil))
	read("without retention", bucket, []any{"Enabled", nil, nil, nil})
}

func quotas() {
	bucket := newBucket("limited")
	found, err := admin.GetBucketQuota(ctx, bucket)
	saw("quota: none", madmin.BucketQuota{}, found, err)
	write := func(name string, wanted madmin.BucketQuota, field func(madmin.BucketQuota) any) {
		did("quota: write "+name, admin.SetBucketQuota(ctx, bucket, &wanted))
		found, err := admin.GetBucketQuota(ctx, bucket)
		saw("quota: read "+name, field(wanted), field(found), err)
	}
	write("the old field", madmin.BucketQuota{Quota: 1 << 30, Type: madmin.HardQuota}, func(q madmin.BucketQuota) any { return []any{q.Quota, q.Type} })
	write("size", madmin.BucketQuota{Size: 1 << 40, Type: madmin.HardQuota}, func(q madmin.BucketQuota) any { return []any{q.Size, q.Type} })
	write("zero", madmin.BucketQuota{Type: madmin.HardQuota}, func(q madmin.BucketQuota) any { return q.Size + q.Quota })
	write("nothing", madmin.BucketQuota{}, func(q madmin.BucketQuota) any { return q })
	_, err = admin.GetBucketQuota(ctx, gone)
	did("quota: no bucket", err)
}

func encryption() {
	bucket := newBucket("encrypted")
	read := func(name string, wrote any) {
		found, err := s3.GetBucketEncryption(ctx, bucket)
		if err != nil {
			did("encryption: "+name, err)
			return
		}
		saw("encryption: "+name, wrote, found.Rules, nil)
	}
	read("none", nil)
	for _, wanted := range []*sse.Configuration{sse.NewConfigurationSSES3(), sse.NewConfigurationSSEKMS("key"), sse.NewConfigurationSSEKMS("arn:aws:kms:key")} {
		name := wanted.Rules[0].Apply.SSEAlgorithm + " " + wanted.Rules[0].Apply.KmsMasterKeyID
		did("encryption: write "+name, s3.SetBucketEncryption(ctx, bucket, wanted))
		read("read "+name, wanted.Rules)
	}
	did("encryption: remove", s3.RemoveBucketEncryption(ctx, bucket))
	read("removed", nil)
}

func lifecycleRules() {
	bucket := newBucket("expiring")
	must(s3.EnableVersioning(ctx, bucket))
	tier, err := madmin.NewTierMinIO("COLD", os.Args[5], os.Args[6], os.Args[7], os.Args[8])
	must(err)
	did("lifecycle: add a tier", admin.AddTier(ctx, tier))
	// As text, because the library's JSON leaves out some fields.
	shown := func(rules []lifecycle.Rule) string {
		text, err := xml.Marshal(rules)
		must(err)
		return strings.ReplaceAll(string(text), ` xmlns="http://s3.amazonaws.com/doc/2006-03-01/"`, "")
	}
	read := func(name string, wrote any) {
		found, err := s3.GetBucketLifecycle(ctx, bucket)
		if err != nil {
			did("lifecycle: "+name, err)
			return
		}
		saw("lifecycle: "+name, wrote, shown(found.Rules), nil)
	}
	read("none", nil)
	week, both := lifecycle.Expiration{Days: 7}, []lifecycle.Tag{{Key: "b", Value: "2"}, {Key: "a", Value: "1"}}
	date := lifecycle.ExpirationDate{Time: time.Date(2040, 1, 31, 0, 0, 0, 0, time.UTC)}
	var all []lifecycle.Rule
	write := func(name string, rules ...lifecycle.Rule) {
		did("lifecycle: write "+name, s3.SetBucketLifecycle(ctx, bucket, &lifecycle.Configuration{Rules: rules}))
		read("read "+name, shown(rules))
	}
	for _, rule := range []lifecycle.Rule{
		{ID: "no filter", Expiration: week},
		{ID: "prefix", Expiration: week, RuleFilter: lifecycle.Filter{Prefix: "logs/"}},
		{ID: "disabled", Status: "Disabled", Expiration: week},
		{ID: "date", Expiration: lifecycle.Expiration{Date: date}},
		{ID: "tag", Expiration: week, RuleFilter: lifecycle.Filter{Tag: both[0]}},
		{ID: "prefix and tags", Expiration: week, RuleFilter: lifecycle.Filter{And: lifecycle.And{Prefix: "a/", Tags: both}}},
		{ID: "one tag in And", Expiration: week, RuleFilter: lifecycle.Filter{And: lifecycle.And{Tags: both[:1]}}},
		{ID: "size", Expiration: week, RuleFilter: lifecycle.Filter{ObjectSizeGreaterThan: 10}},
		{ID: "sizes", Expiration: week, RuleFilter: lifecycle.Filter{And: lifecycle.And{ObjectSizeGreaterThan: 10, ObjectSizeLessThan: 20}}},
		{ID: "delete markers", Expiration: lifecycle.Expiration{DeleteMarker: true}},
		{ID: "old versions", NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NoncurrentDays: 3}},
		{ID: "kept versions", NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NoncurrentDays: 3, NewerNoncurrentVersions: 2}},
		{ID: "only kept versions", NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NewerNoncurrentVersions: 2}},
		{ID: "uploads", Expiration: week, AbortIncompleteMultipartUpload: lifecycle.AbortIncompleteMultipartUpload{DaysAfterInitiation: 2}},
		{ID: "transition", Transition: lifecycle.Transition{Days: 30, StorageClass: "COLD"}},
		{ID: "transition at a date", Transition: lifecycle.Transition{Date: date, StorageClass: "COLD"}},
		{ID: "transition of old versions", NoncurrentVersionTransition: lifecycle.NoncurrentVersionTransition{NoncurrentDays: 3, StorageClass: "COLD"}},
	} {
		if rule.Status == "" {
			rule.Status = "Enabled"
		}
		write(rule.ID, rule)
		all = append(all, rule)
	}
	write("several", all[:5]...)
	// The library writes a size below 0 as an empty filter.
	empty := lifecycle.Rule{ID: "empty filter", Status: "Enabled", Expiration: week, RuleFilter: lifecycle.Filter{ObjectSizeGreaterThan: -1}}
	did("lifecycle: write an empty filter", s3.SetBucketLifecycle(ctx, bucket, &lifecycle.Configuration{Rules: []lifecycle.Rule{empty}}))
	read("read an empty filter", nil)
	did("lifecycle: remove", s3.SetBucketLifecycle(ctx, bucket, lifecycle.NewConfiguration()))
	read("removed", nil)
}

func notifications() {
	bucket := newBucket("watched")
	queue := func(id, prefix, suffix string, events ...notification.EventType) notification.QueueConfig {
		arn := notification.NewArn("minio", "sqs", "", "hook", "webhook")
		rule := notification.NewConfig(arn)
		rule.ID = id
		rule.AddEvents(events...)
		if prefix != "" {
			rule.AddFilterPrefix(prefix)
		}
		if suffix != "" {
			rule.AddFilterSuffix(suffix)
		}
		return notification.QueueConfig{Config: rule, Queue: arn.String()}
	}
	shown := func(queues []notification.QueueConfig) []any {
		rules := []any{}
		for _, queue := range queues {
			filters := map[string]string{}
			if queue.Filter != nil {
				for _, filter := range queue.Filter.S3Key.FilterRules {
					filters[filter.Name] = filter.Value
				}
			}
			rules = append(rules, []any{queue.ID, queue.Queue, slices.Sorted(slices.Values(queue.Events)), filters})
		}
		return rules
	}
	write := func(name string, queues ...notification.QueueConfig) {
		did("notification: write "+name, s3.SetBucketNotification(ctx, bucket, notification.Configuration{QueueConfigs: queues}))
		found, err := s3.GetBucketNotification(ctx, bucket)
		saw("notification: read "+name, shown(queues), shown(found.QueueConfigs), err)
	}
	write("one", queue("tf-s3-queue-1", "", "", notification.ObjectCreatedAll, notification.ObjectRemovedDelete))
	write("two", queue("z", "in/a b", ".jpg", notification.ObjectCreatedPut), queue("a", "", ".png", notification.ObjectRemovedAll))
	write("reads", queue("reads", "", "", notification.ObjectAccessedAll))
	write("none")
}
