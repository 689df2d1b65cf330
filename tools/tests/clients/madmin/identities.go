package main

import (
	"slices"
	"strings"
	"time"

	"github.com/minio/madmin-go/v3"
)

const secret = "secret-of-a-user"

var reader = document(`{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::public/*"]}`)

func policies() {
	read := func(name string, wrote any) {
		found, err := admin.InfoCannedPolicyV2(ctx, "policy")
		if err != nil {
			did("policy: "+name, err)
			return
		}
		saw("policy: "+name, wrote, parsed(string(found.Policy)), nil)
	}
	read("none", nil)
	for _, row := range [][2]string{
		{"lists", `{"Sid":"Some","Effect":"Allow","Action":["s3:PutObject","s3:GetObject","s3:List*"],"Resource":["arn:aws:s3:::b/*","arn:aws:s3:::a"]}`},
		{"texts", `{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::*"}`},
		{"a bucket by its objects", `{"Effect":"Allow","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::a/*"]}`},
		{"a principal", `{"Sid":"Put","Effect":"Allow","Action":["s3:PutObject"],"Principal":"*","Resource":"arn:aws:s3:::a/*"}`},
		{"administration", `{"Effect":"Allow","Action":["admin:ServerInfo","admin:Prometheus"]},{"Effect":"Allow","Action":["kms:*"]}`},
		{"administration with resources", `{"Effect":"Allow","Action":["admin:*"],"Resource":["arn:aws:s3:::*"]}`},
		{"conditions", `{"Sid":"","Effect":"Allow","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::a"],
			"Condition":{"StringLike":{"s3:prefix":["home/${aws:username}/*",""]}}},
			{"Effect":"Deny","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::b/*"]}`},
	} {
		text := document(row[1])
		did("policy: write "+row[0], admin.AddCannedPolicy(ctx, "policy", []byte(text)))
		read("read "+row[0], parsed(text))
	}
	all, err := admin.ListCannedPolicies(ctx)
	saw("policy: listed", true, all["policy"] != nil, err)
	did("policy: remove", admin.RemoveCannedPolicy(ctx, "policy"))
	read("removed", nil)
	for _, name := range []string{"first", "terraform-20261230050102030400000001"} {
		must(admin.AddCannedPolicy(ctx, name, []byte(reader)))
	}
}

func sorted(names []string) string {
	return strings.Join(slices.Sorted(slices.Values(names)), ",")
}

// Attaches and detaches policies in the old way and in the new one. `read` reports who has them.
func attachments(kind string, holder madmin.PolicyAssociationReq, read func(name, policies string)) {
	const second = "terraform-20261230050102030400000001"
	for _, names := range []string{"first", "first," + second, "readwrite", ""} {
		did(kind+": set the policies "+names, admin.SetPolicy(ctx, names, holder.User+holder.Group, holder.Group != ""))
		read("with the policies "+names, names)
	}
	holder.Policies = []string{"first", second}
	for _, name := range []string{"attach", "attach again"} {
		_, err := admin.AttachPolicy(ctx, holder)
		did(kind+": "+name, err)
	}
	read("attached", "first,"+second)
	for _, name := range []string{"detach", "detach again"} {
		_, err := admin.DetachPolicy(ctx, holder)
		did(kind+": "+name, err)
	}
	read("detached", "")
}

func users() {
	const user = "first.last@example.com"
	read := func(name string, wrote any) {
		found, err := admin.GetUserInfo(ctx, user)
		saw("user: "+name, wrote, []any{found.Status, sorted(strings.Split(found.PolicyName, ",")), sorted(found.MemberOf), found.SecretKey}, err)
	}
	read("none", nil)
	did("user: add", admin.AddUser(ctx, user, "Zm9v-YmFy_"+strings.Repeat("x", 44)+"=="))
	read("added", []any{"enabled", "", "", ""})
	attachments("user", madmin.PolicyAssociationReq{User: user}, func(name, policies string) { read(name, []any{"enabled", policies, "", ""}) })
	must(admin.SetPolicy(ctx, "first", user, false))
	did("user: disable", admin.SetUserStatus(ctx, user, madmin.AccountDisabled))
	read("disabled", []any{"disabled", "first", "", ""})
	did("user: change the secret", admin.SetUser(ctx, user, secret, madmin.AccountEnabled))
	read("changed", []any{"enabled", "first", "", ""})
	all, err := admin.ListUsers(ctx)
	saw("user: listed", "first", all[user].PolicyName, err)
	did("user: remove its policy", admin.RemoveCannedPolicy(ctx, "first"))
	did("user: remove", admin.RemoveUser(ctx, user))
	read("removed", nil)
	did("user: remove again", admin.RemoveUser(ctx, user))
	did("user: detach from nobody", admin.SetPolicy(ctx, "", user, false))
	must(admin.AddCannedPolicy(ctx, "first", []byte(reader)))
}

func groups() {
	const group = "developers"
	read := func(name string, wrote any) {
		found, err := admin.GetGroupDescription(ctx, group)
		if err != nil {
			did("group: "+name, err)
			return
		}
		saw("group: "+name, wrote, []any{found.Name, found.Status, sorted(found.Members), sorted(strings.Split(found.Policy, ","))}, nil)
	}
	change := func(name string, isRemove bool, members ...string) {
		did("group: "+name, admin.UpdateGroupMembers(ctx, madmin.GroupAddRemove{Group: group, Members: members, IsRemove: isRemove}))
	}
	for _, user := range []string{"alice", "bob", "carol"} {
		must(admin.AddUser(ctx, user, secret))
	}
	read("none", nil)
	change("add", false)
	read("added", []any{group, "enabled", "", ""})
	attachments("group", madmin.PolicyAssociationReq{Group: group}, func(name, policies string) { read(name, []any{group, "enabled", "", policies}) })
	change("add members", false, "bob", "alice")
	change("add a member again", false, "bob", "carol")
	change("add nobody", false, "nobody")
	read("with members", []any{group, "enabled", "alice,bob,carol", ""})
	user, err := admin.GetUserInfo(ctx, "bob")
	saw("group: of a user", []string{group}, user.MemberOf, err)
	for _, status := range []madmin.GroupStatus{madmin.GroupDisabled, madmin.GroupEnabled} {
		did("group: set "+string(status), admin.SetGroupStatus(ctx, group, status))
		change("add while "+string(status), false)
		read(string(status), []any{group, status, "alice,bob,carol", ""})
	}
	change("remove with members", true)
	did("group: remove a user", admin.RemoveUser(ctx, "carol"))
	change("remove a member that is gone", true, "carol")
	change("remove members", true, "alice", "bob")
	change("remove a member again", true, "alice")
	read("without members", []any{group, "enabled", "", ""})
	all, err := admin.ListGroups(ctx)
	saw("group: listed", []string{group}, all, err)
	must(admin.SetPolicy(ctx, "first", group, true))
	change("remove", true)
	read("removed", nil)
	change("remove again", true)
}

func serviceAccounts() {
	const user = "alice"
	must(admin.SetPolicy(ctx, "readwrite", user, false))
	never := time.Unix(0, 0).UTC()
	// The same for all servers that are asked on one day.
	later := time.Now().UTC().AddDate(0, 2, 0).Truncate(24 * time.Hour)
	when := func(end *time.Time) string {
		switch {
		case end == nil:
			return "missing"
		case end.Equal(later):
			return "later"
		}
		return end.Format(time.RFC3339)
	}
	type key struct {
		Parent, Status, Name, Description, End string
		Policy                                 any
	}
	read := func(name, accessKey string, wrote any) {
		found, err := admin.InfoServiceAccount(ctx, accessKey)
		shown := key{found.ParentUser, found.AccountStatus, found.Name, found.Description, "", nil}
		if !found.ImpliedPolicy {
			shown.Policy = parsed(found.Policy)
		}
		if found.Expiration != nil && !found.Expiration.Equal(never) {
			shown.End = when(found.Expiration)
		}
		saw("key: "+name, wrote, shown, err)
		if err == nil {
			saw("key: end "+name, nil, when(found.Expiration), nil)
		}
	}
	add := func(name string, request madmin.AddServiceAccountReq) string {
		request.TargetUser = user
		keys, err := admin.AddServiceAccount(ctx, request)
		saw("key: add "+name, true, keys.AccessKey != "" && keys.SecretKey != "", err)
		return keys.AccessKey
	}
	blank := []byte(`{"Version":"","Statement":null}`)
	read("plain", add("plain", madmin.AddServiceAccountReq{}), key{Parent: user, Status: "on"})
	read("blank", add("blank", madmin.AddServiceAccountReq{Policy: blank, Expiration: &never}), key{Parent: user, Status: "on"})
	read("no statements", add("no statements", madmin.AddServiceAccountReq{Policy: []byte(document(""))}), nil)
	id := add("full", madmin.AddServiceAccountReq{
		AccessKey: "chosen-key", SecretKey: secret, Name: "backup", Description: "für die Nacht", Policy: []byte(reader), Expiration: &later,
	})
	wanted := key{user, "on", "backup", "für die Nacht", "later", parsed(reader)}
	read("full", id, wanted)
	update := func(name string, request madmin.UpdateServiceAccountReq) {
		did("key: update "+name, admin.UpdateServiceAccount(ctx, id, request))
		read("after "+name, id, wanted)
	}
	// MinIO takes the policy away unless each update has it.
	wanted.Status = "off"
	update("off", madmin.UpdateServiceAccountReq{NewStatus: "off", NewPolicy: []byte(reader)})
	wanted.Status = "on"
	update("enabled", madmin.UpdateServiceAccountReq{NewStatus: "enabled", NewSecretKey: secret + "2", NewPolicy: []byte(reader)})
	wanted.Name, wanted.Description, wanted.End = "other", "text", ""
	update("texts", madmin.UpdateServiceAccountReq{NewName: "other", NewDescription: "text", NewExpiration: &never, NewPolicy: []byte(reader)})
	wanted.Policy = nil
	update("a blank policy", madmin.UpdateServiceAccountReq{NewPolicy: blank})
	all, err := admin.ListServiceAccounts(ctx, user)
	saw("key: listed", 4, len(all.Accounts), err)
	did("key: remove", admin.DeleteServiceAccount(ctx, id))
	read("removed", id, nil)
	did("key: remove again", admin.DeleteServiceAccount(ctx, id))
	id = add("before its user is removed", madmin.AddServiceAccountReq{})
	did("key: remove the user", admin.RemoveUser(ctx, user))
	read("without its user", id, nil)
}
