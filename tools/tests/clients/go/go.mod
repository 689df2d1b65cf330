module buckets/client

go 1.27
