package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxSessions limits the unfinished uploads that an Uploads keeps in memory.
	maxSessions = 64
	// sessionTimeout limits reading or recording a session.
	sessionTimeout = 5 * time.Second
)

// Sealer encrypts values for the metadata store. *trust.Trust implements it.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Uploads sends the blobs of one push mirror in chunks, and remembers unfinished uploads so that a later copy continues
// them. It keeps their sessions in memory and, from cluster version 10, also in the metadata store for the next leader.
// They are encrypted there, because their URLs may contain tokens.
//
// Losing a session only restarts its upload. Errors of the metadata store therefore fail no copy, and a rotation of the
// cluster secret does not wait for these rows. Uploads is safe for concurrent use.
type Uploads struct {
	uploader *remote.Uploader
	ledger   meta.Ledger
	sealer   Sealer
	mirror   string
	// dir and minSize are set by NewUploadsInDirectory.
	dir     sessionDir
	minSize int64
	// locks prevents two Copiers from writing to one session.
	locks digestLocks

	mu       sync.Mutex // guards sessions
	sessions map[sessionID]session
}

// sessionID identifies the upload of one blob to one repository.
type sessionID = [sha256.Size]byte

func sessionIDOf(repository string, d meta.Digest) sessionID {
	return sha256.Sum256([]byte(repository + "@" + d.String()))
}

// session is an unfinished upload. It is stored as JSON.
type session struct {
	Upload remote.UploadSession
	Hash   checkpoint
	saved  time.Time
}

// NewUploads returns the Uploads of a mirror whose target is c. If sealer is nil, sessions are kept only in memory.
func NewUploads(c *remote.Client, ledger meta.Ledger, sealer Sealer, mirror string) *Uploads {
	return &Uploads{uploader: remote.NewUploader(c), ledger: ledger, sealer: sealer, mirror: mirror, sessions: map[sessionID]session{}}
}

// has reports whether a blob has an unfinished upload. u may be nil.
func (u *Uploads) has(ctx context.Context, repository string, d meta.Digest) bool {
	return u != nil && u.load(ctx, sessionIDOf(repository, d)).Upload.Location != ""
}

// put uploads a blob, or continues its unfinished upload.
func (u *Uploads) put(ctx context.Context, repository string, in *blobReader) error {
	unlock, err := u.locks.lock(ctx, in.digest)
	if err != nil {
		return err
	}
	defer unlock()
	id := sessionIDOf(repository, in.digest)
	last := u.load(ctx, id)
	in.restore(last.Hash)
	return u.uploader.Upload(ctx, remote.Upload{
		Repository: repository, Digest: ociDigest(in.digest), Size: in.size, From: in.from, Session: last.Upload,
		Save: func(s remote.UploadSession) {
			next := session{Upload: s, Hash: in.checkpoint(), saved: time.Now()}
			u.remember(id, next)
			u.dir.save(id, next)
			_ = u.record(ctx, id, next) // see Uploads
		},
	})
}

// load returns a session, or the zero value if there is none.
func (u *Uploads) load(ctx context.Context, id sessionID) (s session) {
	u.mu.Lock()
	s, ok := u.sessions[id]
	u.mu.Unlock()
	if ok {
		return s
	}
	if sealed, _ := u.read(ctx, id); sealed != nil { // see Uploads for the error
		if plain, _, err := u.sealer.Unseal(u.purpose(id), sealed); err != nil || json.Unmarshal(plain, &s) != nil {
			return session{}
		}
		return s
	}
	return u.dir.load(id)
}

// remember keeps a session in memory, or deletes it if it has ended. At the limit it replaces the oldest one.
func (u *Uploads) remember(id sessionID, s session) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.sessions, id)
	if s.Upload.Location == "" {
		return
	}
	u.sessions[id] = s
	if len(u.sessions) > maxSessions {
		for other, o := range u.sessions {
			if o.saved.Before(u.sessions[id].saved) {
				id = other
			}
		}
		delete(u.sessions, id)
	}
}

func (u *Uploads) purpose(id sessionID) string {
	return fmt.Sprintf("upload %x of mirror %s", id, u.mirror)
}

// read returns the row of a session, or nil. It fails if the cluster version does not support such rows.
func (u *Uploads) read(ctx context.Context, id sessionID) (sealed []byte, err error) {
	if u.sealer == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	err = u.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		sealed, err = v.MirrorUpload(u.mirror, id)
		return err
	})
	return sealed, err
}

// record writes a session to the metadata store, or deletes it there if it has ended.
func (u *Uploads) record(ctx context.Context, id sessionID, s session) error {
	old, err := u.read(ctx, id)
	if err != nil || u.sealer == nil || (old == nil && s.Upload.Location == "") {
		return err
	}
	c := &metav1.SaveMirrorUpload{Mirror: u.mirror, Id: id[:]}
	if s.Upload.Location != "" {
		plain, err := json.Marshal(s)
		if err != nil {
			return err
		}
		if c.Sealed, err = u.sealer.Seal(u.purpose(id), plain); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	command := &metav1.Command{Kind: &metav1.Command_SaveMirrorUpload{SaveMirrorUpload: c}}
	_, err = job.Propose(ctx, u.ledger, "system:mirror:"+u.mirror, command)
	return err
}
