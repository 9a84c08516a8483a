package azure

import (
	"context"
	"fmt"
	"iter"
	"net/http"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

const (
	// objectsPrefix separates blobs.Objects from layers, as in package s3.
	objectsPrefix = "_objects/"
	// maxObject is the maximum size of an object's body, in bytes.
	maxObject = 1 << 20
)

// Get implements blobs.Objects. The version is the ETag.
func (s *Store) Get(ctx context.Context, name string) (body []byte, version string, err error) {
	if err = blobs.ValidateObjectName(name); err == nil {
		body, version, err = s.fetch(ctx, objectsPrefix+name, maxObject)
	}
	return body, version, describe("get", name, err)
}

// PutIfAbsent implements blobs.Objects.
func (s *Store) PutIfAbsent(ctx context.Context, name string, body []byte) (version string, err error) {
	if err = blobs.ValidateObject(name, body); err == nil {
		version, err = s.putIfAbsent(ctx, objectsPrefix+name, body)
	}
	return version, describe("put", name, err)
}

// PutIfMatch implements blobs.Objects.
func (s *Store) PutIfMatch(ctx context.Context, name string, body []byte, version string) (newVersion string, err error) {
	if err = blobs.ValidateObject(name, body); err == nil {
		newVersion, err = s.putIfMatch(ctx, objectsPrefix+name, body, version)
	}
	return newVersion, describe("put", name, err)
}

// DeleteObject deletes an object of blobs.Objects, if it exists.
func (s *Store) DeleteObject(ctx context.Context, name string) error {
	if err := blobs.ValidateObjectName(name); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	return s.deleteBlob(ctx, objectsPrefix+name)
}

// describe adds the action and the name to err, unless it is nil.
func describe(action, name string, err error) error {
	if err != nil {
		return fmt.Errorf("%s %.200q: %w", action, name, err)
	}
	return nil
}

func ifAbsent() *blob.ModifiedAccessConditions {
	return &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}
}

func isConditionFailure(err error) bool {
	response := responseOf(err)
	return response.code == "BlobAlreadyExists" || (response.status == http.StatusPreconditionFailed && response.code == "ConditionNotMet")
}

// putIfAbsent creates a blob. Conditional writes are not retried, because a first try whose response was lost would make the
// retry fail. They return blobs.ErrUnavailable instead, and the caller can read the blob to learn the outcome.
func (s *Store) putIfAbsent(ctx context.Context, name string, body []byte) (etag string, err error) {
	etag, err = s.put(ctx, s.callOnce, name, objstore.BytesContent(body), ifAbsent())
	if isConditionFailure(err) {
		err = blobs.ErrExists
	}
	return etag, err
}

func (s *Store) putIfMatch(ctx context.Context, name string, body []byte, etag string) (string, error) {
	if etag == "" || etag == string(azcore.ETagAny) {
		return "", fmt.Errorf("version %q: must be an ETag", etag)
	}
	etag, err := s.put(ctx, s.callOnce, name, objstore.BytesContent(body), &blob.ModifiedAccessConditions{IfMatch: new(azcore.ETag(etag))})
	if !isConditionFailure(err) {
		return etag, err
	}
	if _, err := s.properties(ctx, name); err != nil { // the condition also fails if the blob does not exist
		return "", err
	}
	return "", blobs.ErrChanged
}

// Archive returns the archive in the store's container. Names are used as blob names unchanged, so that operators can find them.
func (s *Store) Archive() blobs.Archive { return archive{s} }

type archive struct{ s *Store }

func (a archive) Put(ctx context.Context, name string, body []byte) error {
	err := blobs.ValidateArchived(name, body)
	if err == nil {
		_, err = a.s.putIfAbsent(ctx, name, body)
	}
	return describe("put", name, err)
}

func (a archive) Get(ctx context.Context, name string) (body []byte, err error) {
	if err = blobs.ValidateArchiveName(name); err == nil {
		body, _, err = a.s.fetch(ctx, name, blobs.MaxArchived)
	}
	return body, describe("get", name, err)
}

func (a archive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return a.s.list(ctx, prefix, after, pageSize, blobs.ValidateArchiveName)
}

func (a archive) Delete(ctx context.Context, names ...string) error {
	return a.s.deleteAll(ctx, names, blobs.ValidateArchiveName)
}
