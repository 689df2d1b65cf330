module buckets/madmin

go 1.27

require (
	github.com/minio/madmin-go/v3 v3.0.110
	github.com/minio/minio-go/v7 v7.4.1
)
