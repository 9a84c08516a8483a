package cluster

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Scratch returns an empty store for a second state, and discards the store of the previous call. Found and Close remove
// the store. After a crash, the next OpenRestoration does.
func (r *Restoration) Scratch() (_ *kv.Store, err error) {
	if err := r.dropScratch(); err != nil {
		return nil, err
	}
	r.scratchPath = state.Stage(r.dir.path)
	if r.scratch, err = kv.Open(r.scratchPath, kv.Options{Room: Room(r.dir.path)}); err != nil {
		return nil, fmt.Errorf("open a second state: %w", err)
	}
	return r.scratch, nil
}

func (r *Restoration) dropScratch() (err error) {
	if r.scratch != nil {
		err = r.scratch.Close()
	}
	err = errors.Join(err, os.RemoveAll(r.scratchPath))
	r.scratch, r.scratchPath = nil, ""
	return err
}

// TakeRights makes Found take the access rights from a later state of the same cluster (meta.Restoration.Newest).
func (r *Restoration) TakeRights(newest *kv.Store) { r.newest = newest }

// LiveSecrets counts the robot secrets, job secrets and personal tokens that are still valid. Call it after Found.
func (r *Restoration) LiveSecrets(wall time.Time) (n int, err error) {
	v := r.View()
	defer v.Close()
	err = v.Access().AllSecrets(func(s meta.SecretItem) bool {
		if !s.Password() && !s.Ended(wall.UnixNano()) {
			n++
		}
		return true
	})
	return n, err
}

// RevokeSecrets revokes all secrets and the passwords of local users, and records the corresponding events. Call it after Found.
func (r *Restoration) RevokeSecrets(wall time.Time) error {
	v := r.View()
	defer v.Close()
	var last string
	var failed error
	err := v.Access().AllSecrets(func(s meta.SecretItem) bool {
		if s.Subject != last {
			last = s.Subject
			failed = r.Record(wall, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: &metav1.RevokeSecret{Subject: last}}})
		}
		return failed == nil
	})
	if err := cmp.Or(err, failed); err != nil {
		return err
	}
	return r.revokePasswords(v.Access(), wall)
}

// revokePasswords resets each password with a link that has expired and has no token.
func (r *Restoration) revokePasswords(access meta.Access, wall time.Time) error {
	const resetsPerEntry = 500
	unusable := &metav1.PasswordLink{Sha256: make([]byte, sha256.Size), Expires: wall.UnixNano()}
	var resets []*metav1.Command
	err := access.EachUser(func(subject string, u *metav1.User) bool {
		if u.GetPassword() != nil {
			reset := &metav1.UpdateUser{Subject: subject, Link: unusable}
			resets = append(resets, &metav1.Command{Kind: &metav1.Command_UpdateUser{UpdateUser: reset}})
		}
		return true
	})
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(resets, resetsPerEntry) {
		if err := r.Record(wall, batch...); err != nil {
			return err
		}
	}
	return nil
}
