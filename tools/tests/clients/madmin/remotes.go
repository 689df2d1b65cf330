package main

import (
	"encoding/json"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/madmin-go/v3"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/replication"
)

// Creates a bucket on the other server, and returns the host of that server.
func newRemoteBucket(name string, hasVersions bool) string {
	address, err := url.Parse(os.Args[5])
	must(err)
	other, err := minio.New(address.Host, &minio.Options{Creds: credentials.NewStaticV4(os.Args[6], os.Args[7], "")})
	must(err)
	must(other.MakeBucket(ctx, name, minio.MakeBucketOptions{}))
	if hasVersions {
		must(other.EnableVersioning(ctx, name))
	}
	return address.Host
}

func tiers() {
	endpoint, accessKey, secretKey := os.Args[5], os.Args[6], os.Args[7]
	newRemoteBucket("tiers", false)
	ofMinio, err := madmin.NewTierMinIO("OFMINIO", endpoint+"/", accessKey, secretKey, "tiers", madmin.MinIOPrefix("old"))
	must(err)
	ofS3, err := madmin.NewTierS3("OFS3", accessKey, secretKey, "tiers",
		madmin.S3Endpoint(endpoint), madmin.S3Prefix("older/"), madmin.S3Region("us-east-1"), madmin.S3StorageClass("STANDARD"))
	must(err)
	// A copy has only the settings of its type, and REDACTED for the secret. The port differs between the runs that are compared.
	shown := func(tier *madmin.TierConfig) string {
		text, err := json.Marshal(tier.Clone())
		must(err)
		return strings.ReplaceAll(string(text), endpoint, "ENDPOINT")
	}
	for _, tier := range []*madmin.TierConfig{ofMinio, ofS3} {
		read := func(name string, wrote any) {
			all, err := admin.ListTiers(ctx)
			var found any
			for _, one := range all {
				if one.Name == tier.Name {
					found = shown(one)
				}
			}
			saw("tier: "+name+" "+tier.Name, wrote, found, err)
		}
		did("tier: add "+tier.Name, admin.AddTier(ctx, tier))
		read("added", shown(tier))
		did("tier: change "+tier.Name, admin.EditTier(ctx, tier.Name, madmin.TierCreds{AccessKey: accessKey, SecretKey: secretKey}))
		read("changed", shown(tier))
		did("tier: remove "+tier.Name, admin.RemoveTier(ctx, tier.Name))
		read("removed", nil)
	}
}

func replicationRules() {
	bucket := newBucket("replicated")
	must(s3.EnableVersioning(ctx, bucket))
	target := madmin.BucketTarget{
		SourceBucket: bucket, Endpoint: newRemoteBucket("copies", true), TargetBucket: "copies",
		Credentials: &madmin.Credentials{AccessKey: os.Args[6], SecretKey: os.Args[7]},
		Path:        "auto", API: "s3v4", Type: madmin.ReplicationService, HealthCheckDuration: 30 * time.Second,
	}
	// The two servers under test copy to different ports, so the endpoint and the ARN are only compared with what was written.
	shown := func(one madmin.BucketTarget) []any {
		return []any{
			one.Endpoint == target.Endpoint, one.Arn == target.Arn, one.TargetBucket, one.Secure, one.Path, one.Region,
			one.Credentials.AccessKey, one.HealthCheckDuration, one.DisableProxy, one.ReplicationSync, one.BandwidthLimit,
		}
	}
	read := func(name string, wrote any) {
		all, err := admin.ListRemoteTargets(ctx, bucket, "")
		found := []any{}
		for _, one := range all {
			found = append(found, shown(one))
		}
		saw("target: "+name, wrote, found, err)
	}
	var err error
	target.Arn, err = admin.SetRemoteTarget(ctx, bucket, &target)
	did("target: add", err)
	read("added", []any{shown(target)})

	var rules replication.Config
	must(rules.AddRule(replication.Options{
		ID: "all", Priority: "1", Prefix: "in/", RuleStatus: "enable", DestBucket: target.Arn,
		ReplicateDeleteMarkers: "enable", ReplicateDeletes: "disable", ReplicaSync: "enable", ExistingObjectReplicate: "disable",
	}))
	shownRules := func(config replication.Config) (all []any) {
		for _, rule := range config.Rules {
			all = append(all, []any{
				rule.ID, rule.Priority, rule.Status, rule.Prefix(), rule.Destination.Bucket == target.Arn, rule.DeleteMarkerReplication,
				rule.DeleteReplication, rule.SourceSelectionCriteria, rule.ExistingObjectReplication,
			})
		}
		return all
	}
	did("replication: write", s3.SetBucketReplication(ctx, bucket, rules))
	found, err := s3.GetBucketReplication(ctx, bucket)
	saw("replication: read", shownRules(rules), shownRules(found), err)

	// What an update does not name stays, also the secret key, which a client cannot read.
	update := func(name string, sent madmin.BucketTarget, what ...madmin.TargetUpdateType) {
		_, err := admin.UpdateRemoteTarget(ctx, &sent, what...)
		did("target: change "+name, err)
		read("changed "+name, []any{shown(target)})
	}
	target.Path, target.DisableProxy, target.HealthCheckDuration = "on", true, time.Minute
	sent := target
	sent.Credentials = &madmin.Credentials{AccessKey: os.Args[6]}
	update("settings", sent, madmin.PathUpdateType, madmin.ProxyUpdateType, madmin.HealthCheckDurationUpdateType)
	sent = target
	sent.Path, sent.DisableProxy, sent.HealthCheckDuration = "auto", false, time.Hour
	update("keys", sent, madmin.CredentialsUpdateType)

	did("replication: remove", s3.SetBucketReplication(ctx, bucket, replication.Config{}))
	read("removed", []any{})
}
