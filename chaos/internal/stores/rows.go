package stores

import (
	"bytes"
	"context"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var rows = append([]row{
	{"azurite", inCI, func(t *testing.T) *Store { return onAzure(t, blobstest.StartAzurite(t)) }},
	{"gcs", inCI, func(t *testing.T) *Store { return onGCS(t, blobstest.StartGCS(t).GCSServer) }},
	{"fake-gcs-server", onRequest, func(t *testing.T) *Store { return onGCS(t, blobstest.StartFakeGCS(t)) }},
	{"versitygw", inSoak, func(t *testing.T) *Store { return onS3(t, blobstest.StartS3(t)) }},
	{"oss", inSoak, inDialect("oss", true)},
	{"cos", inSoak, inDialect("cos", true)},
	{"b2", inCI, inDialect("b2", false)},
	{"garage", inSoak, inDialect("garage", false)},
	{"own", onRequest, onOwnBucket},
}, realServers()...)

func onAzure(t *testing.T, server blobstest.AzureServer) *Store {
	driver, err := azure.Open(t.Context(), azure.Config{
		ServiceURL: server.ServiceURL, AccountName: server.AccountName, AccountKey: server.AccountKey, Container: server.Container,
	})
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, driver.Close()) })
	return &Store{
		Endpoint: server.ServiceURL, Put: server.Put, driver: driver,
		section: section("azure", "serviceurl: "+server.ServiceURL, "accountname: "+server.AccountName, "accountkey: "+server.AccountKey, "container: "+server.Container),
	}
}

func onGCS(t *testing.T, server blobstest.GCSServer) *Store {
	driver, err := gcs.Open(t.Context(), gcs.Config{Endpoint: server.Endpoint, Bucket: server.Bucket, KeyFile: server.KeyFile})
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, driver.Close()) })
	return &Store{
		Endpoint: server.Endpoint, Put: server.Put, driver: driver,
		section: section("gcs", "endpoint: "+server.Endpoint, "bucket: "+server.Bucket, "keyfile: "+server.KeyFile),
	}
}

// onS3 returns the store for an S3 server. settings are further lines of the section s3.
func onS3(t *testing.T, server blobstest.S3Server, settings ...string) *Store {
	driver, err := s3.Open(t.Context(), s3.Config{
		RegionEndpoint: server.Endpoint, Bucket: server.Bucket, AccessKey: server.AccessKey, SecretKey: server.SecretKey, ForcePathStyle: true,
	})
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, driver.Close()) })
	client := harness.NewS3Client(server.Endpoint, server.AccessKey, server.SecretKey)
	return &Store{
		Endpoint: server.Endpoint, driver: driver,
		section: section("s3", append(settings, "regionendpoint: "+server.Endpoint, "bucket: "+server.Bucket,
			"accesskey: "+server.AccessKey, "secretkey: "+server.SecretKey, "forcepathstyle: true")...),
		Put: func(ctx context.Context, name string, body []byte) error {
			_, err := client.PutObject(ctx, &awss3.PutObjectInput{Bucket: &server.Bucket, Key: &name, Body: bytes.NewReader(body)})
			return err
		},
	}
}
