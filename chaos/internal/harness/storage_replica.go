package harness

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// ReplicaYAML returns the section of a node's configuration that makes the store the replica.
func ReplicaYAML(s Store) string { return "replica:\n" + s.YAML() }

// Empty deletes every object that the bucket lists, including the ownership marker and the backups, through the S3 API.
func (b *Bucket) Empty(t testing.TB) {
	t.Helper()
	// The ownership marker is deleted first, because nodes repair missing layers as long as it exists.
	_, err := b.Client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &b.Name, Key: new("_objects/pontoon-owner.json")})
	Must(t, err)
	for pages := s3.NewListObjectsV2Paginator(b.Client, &s3.ListObjectsV2Input{Bucket: &b.Name}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		Must(t, err)
		for _, o := range page.Contents {
			_, err := b.Client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &b.Name, Key: o.Key})
			Must(t, err)
		}
	}
}
