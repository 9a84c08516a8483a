package blobstest

import (
	"crypto/md5" //nolint:gosec // Cloud Storage uses MD5 to detect accidental corruption
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"
)

// gcsBucket is a bucket of the dialect. GCS.mu guards its fields.
type gcsBucket struct {
	name, settings string
	objects        map[string]*gcsObject
	uploads        map[string]*gcsUpload
}

// gcsObject is an object or a part. Its content is in a file, so that tests can measure their own memory.
type gcsObject struct {
	file             string
	size, generation int64
	// md5 and crc32c are in base64.
	etag, md5, crc32c string
	metadata          map[string]string
	written           time.Time
}

type gcsUpload struct {
	name    string
	parts   map[int]*gcsObject
	started time.Time
}

var errGCSNoObject = &gcsError{http.StatusNotFound, "NoSuchKey", "notFound", "No such object."}

// receive stores content in a new file, and uses its MD5 as the ETag.
func (g *GCS) receive(content io.Reader) (*gcsObject, *gcsError) {
	sum := md5.New() //nolint:gosec // see above
	o, e := g.writeFile(io.TeeReader(content, sum))
	if e != nil {
		return nil, e
	}
	o.etag = fmt.Sprintf(`"%x"`, sum.Sum(nil))
	o.md5 = base64.StdEncoding.EncodeToString(sum.Sum(nil))
	return o, nil
}

// writeFile stores content in a new file. The object has no MD5 and no ETag.
func (g *GCS) writeFile(content io.Reader) (*gcsObject, *gcsError) {
	f, err := os.CreateTemp(g.dir, "")
	if err != nil {
		return nil, gcsInternal(err)
	}
	crc := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	size, err := io.Copy(io.MultiWriter(f, crc), content)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, gcsInternal(errors.Join(err, os.Remove(f.Name())))
	}
	return &gcsObject{file: f.Name(), size: size, crc32c: base64.StdEncoding.EncodeToString(crc.Sum(nil))}, nil
}

// remove deletes the file of o, which may be nil. Open readers keep their content.
func (o *gcsObject) remove() {
	if o != nil {
		_ = os.Remove(o.file) // anything left is removed with the test's directory
	}
}

// checkGeneration evaluates ifGenerationMatch, in which 0 stands for no live object (request-preconditions).
func checkGeneration(live *gcsObject, want string) *gcsError {
	if want == "" {
		return nil
	}
	generation, err := strconv.ParseInt(want, 10, 64)
	switch {
	case err != nil:
		return gcsInvalid("Invalid long value: %q.", want)
	case live == nil && generation != 0, live != nil && live.generation != generation:
		return &gcsError{http.StatusPreconditionFailed, "PreconditionFailed", "conditionNotMet", "A precondition did not hold."}
	}
	return nil
}

// commitLocked makes o the live object, or removes it. Replacing an object needs the permission to delete
// (access-control/iam-json) and is limited to once per second (quotas#objects).
func (g *GCS) commitLocked(b *gcsBucket, name string, o *gcsObject, ifGeneration string) *gcsError {
	live := b.objects[name]
	e := checkGeneration(live, ifGeneration)
	if e == nil && live != nil {
		e = g.authorizeLocked("storage.objects.delete")
	}
	if e == nil && live != nil && time.Since(live.written) < time.Second {
		g.throttled++
		const message = "The object exceeded the rate limit for object mutation operations."
		e = &gcsError{http.StatusTooManyRequests, "SlowDown", "rateLimitExceeded", message}
	}
	if e != nil {
		o.remove()
		return e
	}
	live.remove()
	g.serial++
	o.generation, o.written, b.objects[name] = g.serial, time.Now(), o
	return nil
}

func (g *GCS) commit(b *gcsBucket, name string, o *gcsObject, ifGeneration string) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.commitLocked(b, name, o, ifGeneration)
}

// open returns the live object and its content, which the caller must close.
func (g *GCS) open(b *gcsBucket, name string) (*gcsObject, *os.File, *gcsError) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := b.objects[name]
	if o == nil {
		return nil, nil, errGCSNoObject
	}
	f, err := os.Open(o.file)
	if err != nil {
		return nil, nil, gcsInternal(err)
	}
	return o, f, nil
}

func (g *GCS) deleteObject(c *gcsCall) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	live := c.bucket.objects[c.object]
	if live == nil {
		return errGCSNoObject
	}
	if e := checkGeneration(live, c.r.URL.Query().Get("ifGenerationMatch")); e != nil {
		return e
	}
	live.remove()
	delete(c.bucket.objects, c.object)
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}
