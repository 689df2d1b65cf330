package main

import (
	"errors"
	"fmt"
	"sync"

	"github.com/minio/madmin-go/v3"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"github.com/minio/minio-go/v7/pkg/notification"
	"github.com/minio/minio-go/v7/pkg/sse"
	"github.com/minio/minio-go/v7/pkg/tags"
)

func atOnce(calls ...func() error) error {
	failures := make([]error, len(calls))
	var all sync.WaitGroup
	for number, call := range calls {
		all.Go(func() { failures[number] = call() })
	}
	all.Wait()
	return errors.Join(failures...)
}

// Terraform changes ten resources at a time, also of one bucket or group, and the libraries repeat no request after a conflict.
func together() {
	labels, err := tags.NewTags(map[string]string{"a": "b"}, false)
	must(err)
	rules := &lifecycle.Configuration{Rules: []lifecycle.Rule{{ID: "all", Status: "Enabled", Expiration: lifecycle.Expiration{Days: 7}}}}
	events, queue := notification.Configuration{}, notification.NewConfig(notification.NewArn("minio", "sqs", "", "hook", "webhook"))
	queue.AddEvents(notification.ObjectCreatedAll)
	events.AddQueue(queue)
	for round := range 5 {
		bucket := newBucket(fmt.Sprint("busy-", round))
		policy := document(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::` + bucket + `/*"}`)
		did("together: settings of "+bucket, atOnce(
			func() error { return s3.EnableVersioning(ctx, bucket) },
			func() error { return s3.SetBucketPolicy(ctx, bucket, policy) },
			func() error { return s3.SetBucketTagging(ctx, bucket, labels) },
			func() error { return s3.SetBucketLifecycle(ctx, bucket, rules) },
			func() error { return s3.SetBucketEncryption(ctx, bucket, sse.NewConfigurationSSES3()) },
			func() error { return s3.SetBucketNotification(ctx, bucket, events) },
			func() error {
				return admin.SetBucketQuota(ctx, bucket, &madmin.BucketQuota{Size: 1 << 30, Type: madmin.HardQuota})
			},
		))
		did("together: remove the settings of "+bucket, atOnce(
			func() error { return s3.SuspendVersioning(ctx, bucket) },
			func() error { return s3.SetBucketPolicy(ctx, bucket, "") },
			func() error { return s3.RemoveBucketTagging(ctx, bucket) },
			func() error { return s3.SetBucketLifecycle(ctx, bucket, lifecycle.NewConfiguration()) },
			func() error { return s3.RemoveBucketEncryption(ctx, bucket) },
			func() error { return s3.RemoveAllBucketNotification(ctx, bucket) },
			func() error { return admin.SetBucketQuota(ctx, bucket, &madmin.BucketQuota{}) },
		))
	}
	var members []func() error
	for number := range 10 {
		user := fmt.Sprint("member-", number)
		members = append(members, func() error {
			return errors.Join(
				admin.AddUser(ctx, user, secret),
				admin.SetPolicy(ctx, "first", user, false),
				admin.UpdateGroupMembers(ctx, madmin.GroupAddRemove{Group: "busy", Members: []string{user}}),
			)
		})
	}
	did("together: members", atOnce(members...))
	group, err := admin.GetGroupDescription(ctx, "busy")
	must(err)
	saw("together: all are members", len(members), len(group.Members), nil)
}
