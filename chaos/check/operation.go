package check

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Outcome is what a client can conclude from a response.
type Outcome string

const (
	// Done means that the operation took effect between its call and its return. A read that finds nothing is done.
	Done Outcome = "done"
	// Refused means that the operation certainly had no effect.
	Refused Outcome = "refused"
	// Unknown means that the operation may take effect at any time after its call, or never.
	Unknown Outcome = "unknown"
)

// Kind is the type of an operation. The constants below are the kinds that this package understands.
type Kind string

const (
	// TagPut writes tags. Key is a tag, or a comma-separated list of tags that one request writes atomically. Input is
	// the digest and Expect the precondition. On success, Output is the digest in the response. After a 412, Output is
	// the tag's actual digest, or empty if it had none.
	TagPut Kind = "tag-put"
	// TagGet reads a tag. Output is the digest of the body (for HEAD, the digest in the response), or empty for "not
	// found". Input, if set, is the digest in the response.
	TagGet Kind = "tag-get"
	// TagDelete deletes a tag. Expect may be a digest. A 404 means that the tag did not exist.
	TagDelete Kind = "tag-delete"
	// ManifestPut pushes a manifest by digest. Input is the digest, Output is the digest in the response, and Key is
	// empty.
	ManifestPut Kind = "manifest-put"
	// ManifestGet reads the manifest with digest Input. Output is the digest of the body, or empty for "not found".
	ManifestGet Kind = "manifest-get"
	// ManifestDelete deletes the manifest Input and every tag that points to it. A 404 means that it did not exist.
	ManifestDelete Kind = "manifest-delete"
	// LockAcquire acquires the lock Key for the holder Input. Token is the granted token. A 409 means that the lock was
	// held.
	LockAcquire Kind = "lock-acquire"
	// LockRenew extends the lock Key held by Token. A 409 means that Token does not hold it.
	LockRenew Kind = "lock-renew"
	// LockRelease releases the lock Key held by Token, or by force if Token is 0. A 409 means that Token does not hold
	// it.
	LockRelease Kind = "lock-release"
	// GuardWrite writes Input with Token to the register that the lock Key protects. A 409 means that the register has
	// seen a higher token.
	GuardWrite Kind = "guard-write"
	// GuardRead reads the register. Output is its value, and Token is the token of the write.
	GuardRead Kind = "guard-read"
	// BlobPut uploads the blob with digest Input. Output, if set, is the digest of the bytes that were sent.
	BlobPut Kind = "blob-put"
	// BlobMount mounts the blob Input from the repository Key.
	BlobMount Kind = "blob-mount"
	// BlobGet reads the blob with digest Input. Output is the digest of the body, or empty for "not found".
	BlobGet Kind = "blob-get"
	// BlobDelete removes the blob Input from the repository.
	BlobDelete Kind = "blob-delete"
	// TagList lists tags. List operations are counted and timed, but no model checks them.
	TagList Kind = "tag-list"
	// RepoList lists repositories.
	RepoList Kind = "repo-list"
	// ReferrerList lists the referrers of the manifest Input.
	ReferrerList Kind = "referrer-list"
)

// Absent is the precondition "If-None-Match: *". Any other non-empty precondition is the digest of an If-Match header.
const Absent = "*"

// The request classes for which availability is reported.
const (
	PullByDigest = "pull by digest"
	PullByTag    = "pull by tag"
	PutManifest  = "manifest put"
	WriteTag     = "tag write"
	UploadBlob   = "blob upload"
	Delete       = "delete"
	List         = "list"
	Lock         = "lock"
	Login        = "login"
	Administer   = "admin call"
)

// Operation is one client request and its response. Times are measured from the start of the history.
type Operation struct {
	Client int    `json:"client"`
	Node   string `json:"node,omitempty"` // the node or load balancer that received the request
	Class  string `json:"class"`
	Kind   Kind   `json:"kind"`
	Repo   string `json:"repo,omitempty"`
	Key    string `json:"key,omitempty"` // see Kind
	Input  string `json:"input,omitempty"`
	Output string `json:"output,omitempty"`
	// Expect is the precondition: empty for none, Absent, or a digest.
	Expect string `json:"expect,omitempty"`
	Token  uint64 `json:"token,omitempty"`
	// TTL is the duration requested by LockAcquire or LockRenew.
	TTL    time.Duration `json:"ttl,omitempty"`
	Status int           `json:"status,omitempty"` // HTTP status; 0 if there was no response
	// Revision is the log index that the response reflects (Pontoon-Revision), or 0 if it was not reported.
	Revision uint64 `json:"revision,omitempty"`
	// Stale means that the response was marked as possibly outdated (Warning: 110). Such reads are checked against the
	// staleness bound (I7), not for linearizability.
	Stale bool `json:"stale,omitempty"`
	// Request is the request ID in the nodes' logs.
	Request string        `json:"request,omitempty"`
	Error   string        `json:"error,omitempty"`
	Call    time.Duration `json:"call"`
	// Return is when the client received the response or gave up. An operation with an unknown outcome may take effect
	// later.
	Return  time.Duration `json:"return"`
	Outcome Outcome       `json:"outcome"`
}

// Fault records a fault that was injected into the deployment.
type Fault struct {
	Name   string        `json:"name"`
	Target string        `json:"target,omitempty"`
	From   time.Duration `json:"from"`
	Until  time.Duration `json:"until"`
}

// Judge classifies a response. A 4xx status is Refused, with two exceptions. A read that gets a 404 is Done. The statuses
// 408 and 499 (a stalled body or client) and 416 (a concurrent attempt at the same upload) are Unknown, because the bytes
// may have been stored. Every 5xx status is Unknown, including 503, which the registry uses both for "not applied" and
// for "outcome unknown".
func Judge(kind Kind, status int, err error) Outcome {
	switch {
	case err != nil, status < 200, status >= 500:
		return Unknown
	case status < 400:
		return Done
	case kind.Reads() && status == http.StatusNotFound:
		return Done
	case status == http.StatusRequestTimeout, status == 499, status == http.StatusRequestedRangeNotSatisfiable:
		return Unknown
	}
	return Refused
}

// Reads reports whether operations of this kind are read-only.
func (k Kind) Reads() bool {
	switch k {
	case TagGet, ManifestGet, BlobGet, TagList, RepoList, ReferrerList, GuardRead, ProtectedGet, QuotaList, RetainedList:
		return true
	}
	return false
}

// isWrite reports whether the request asks the registry for a change. It uses the class, so that it also works for kinds
// that no model understands.
func (o *Operation) isWrite() bool {
	switch o.Class {
	case PutManifest, WriteTag, UploadBlob, Delete, Lock, Administer:
		return true
	}
	return false
}

// validate rejects operations that a correct recorder cannot produce.
func (o *Operation) validate() error {
	switch {
	case o.Kind == "":
		return errors.New("operation without a kind")
	case o.Outcome != Done && o.Outcome != Refused && o.Outcome != Unknown:
		return fmt.Errorf("outcome: got %q, expected %s, %s or %s", o.Outcome, Done, Refused, Unknown)
	case o.Call < 0 || o.Return < o.Call:
		return fmt.Errorf("operation returns at %v, called at %v", o.Return, o.Call)
	}
	return nil
}
