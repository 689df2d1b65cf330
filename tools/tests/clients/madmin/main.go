// Creates, reads, changes and removes what MinIO's provider for Terraform manages, with the libraries that the provider uses.
// It prints each step as a line of JSON, for tools/tests/e2e/test_minio_provider.py.
//
// Arguments: HOST:PORT, the access key, the secret key, the version of the admin protocol (v3 or v4), and for tiers and replication the URL, the keys and
// the bucket of another server.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"strings"

	"github.com/minio/madmin-go/v3"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

var (
	ctx   = context.Background()
	s3    *minio.Client
	admin *madmin.AdminClient
)

type step struct {
	Name string `json:"name"`
	// What the step before has written, in the form in which it has to be read.
	Wrote   any    `json:"wrote,omitempty"`
	Read    any    `json:"read,omitempty"`
	Code    string `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
}

func report(done step, err error) {
	if err != nil {
		done.Read, done.Message = nil, err.Error()
		done.Code = cmp.Or(minio.ToErrorResponse(err).Code, madmin.ToErrorResponse(err).Code, "unknown")
	}
	must(json.NewEncoder(os.Stdout).Encode(done))
}

// A change, of which only the error matters.
func did(name string, err error) { report(step{Name: name}, err) }

// A read. `wrote` is nil if only another server can tell what is right.
func saw(name string, wrote, read any, err error) {
	report(step{Name: name, Wrote: wrote, Read: read}, err)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Sends the requests of the admin protocol to the paths of version 4, and never falls back.
type version4 struct{ accessKey, secretKey string }

func (keys version4) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL.Path = strings.Replace(request.URL.Path, "/admin/v3/", "/admin/v4/", 1)
	return http.DefaultTransport.RoundTrip(signer.SignV4(*request, keys.accessKey, keys.secretKey, "", "us-east-1"))
}

func main() {
	host, accessKey, secretKey := os.Args[1], os.Args[2], os.Args[3]
	keys := credentials.NewStaticV4(accessKey, secretKey, "")
	options := madmin.Options{Creds: keys}
	if os.Args[4] == "v4" {
		options.Transport = version4{accessKey, secretKey}
	}
	var err error
	s3, err = minio.New(host, &minio.Options{Creds: keys, MaxRetries: 1})
	must(err)
	admin, err = madmin.NewWithOptions(host, &options)
	must(err)
	madmin.MaxRetry = 1
	_, err = admin.ServerInfo(ctx)
	did("server info", err)
	for _, resource := range []func(){
		buckets, bucketPolicies, versioning, locks, quotas, encryption, lifecycleRules, notifications, tiers, replicationRules,
		policies, users, groups, serviceAccounts, together,
	} {
		resource()
	}
}
