package meta

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxRevocations limits the patterns in which one image, signature or key is revoked. An admin of ** may add as many
// again. One project may use only maxProjectRevocations of them, so that it cannot prevent others from revoking.
const maxRevocations, maxProjectRevocations = 50, 10

func revocationKey(k []byte, kind metav1.Revoked, id []byte) []byte {
	return append(append(k, rangeRevocation, byte(kind)), id...)
}

func (r *rows) revocations(kind metav1.Revoked, id []byte) []*metav1.Revocation {
	return lookup[metav1.Revocations](r, revocationKey(r.key[:0], kind, id)).GetRevocations()
}

func (r *rows) revoked(repository string, kind metav1.Revoked, id []byte) *metav1.Revocation {
	for _, row := range r.revocations(kind, id) {
		if policy.Covers([]string{row.GetRepositories()}, repository) {
			return row
		}
	}
	return nil
}

// revokedSignature returns the revocation of a signature or of one of its keys, or nil if there is none.
func (r *rows) revokedSignature(repository string, j *metav1.Judgement) *metav1.Revocation {
	row := r.revoked(repository, metav1.Revoked_REVOKED_SIGNATURE, j.GetSignature())
	for _, key := range j.GetKeys() {
		row = cmp.Or(row, r.revoked(repository, metav1.Revoked_REVOKED_KEY, key))
	}
	return row
}

// Revocation returns the revocation of an image in a repository or, if j is not nil, of that signature or its keys. It
// returns nil if there is none.
func (v *View) Revocation(repository string, image Digest, j *metav1.Judgement) (*metav1.Revocation, error) {
	return cmp.Or(v.revoked(repository, metav1.Revoked_REVOKED_IMAGE, image.Bytes()), v.revokedSignature(repository, j)), v.err
}

// Revocations returns the first n revocations: those of signatures, then of images, then of keys.
func (v *View) Revocations(n int) (all []*metav1.Revocation, err error) {
	return v.allRevocations(n), v.err
}

func (r *rows) allRevocations(n int) (all []*metav1.Revocation) {
	r.scan(prefixKey(nil, rangeRevocation), nil, func(k, value []byte) bool {
		row := &metav1.Revocations{}
		r.decode(k, value, row)
		all = append(all, row.GetRevocations()...)
		return len(all) < n
	})
	return all[:min(n, len(all))]
}

// RevokedName describes the revoked object for display, as in "key sha256:…".
func RevokedName(r *metav1.Revocation) string {
	switch r.GetWhat() {
	case metav1.Revoked_REVOKED_IMAGE:
		return "image " + Digest(r.GetId()).String()
	case metav1.Revoked_REVOKED_KEY:
		return fmt.Sprintf("key sha256:%x", r.GetId())
	}
	return fmt.Sprintf("signature sha256:%x", r.GetId())
}

func checkRevocation(r *metav1.Revocation) error {
	if err := policy.CheckPattern(r.GetRepositories()); err != nil {
		return invalid(metav1.Noun_NOUN_VERDICT, "revocation: %v", err)
	}
	switch kind := r.GetWhat(); {
	case kind == metav1.Revoked_REVOKED_IMAGE:
		_, err := UnpackDigest(r.GetId())
		return err
	case kind != metav1.Revoked_REVOKED_SIGNATURE && kind != metav1.Revoked_REVOKED_KEY, len(r.GetId()) != sha256.Size:
		return invalid(metav1.Noun_NOUN_VERDICT,
			"revocation: expected an image, or the SHA-256 of a signature or a key as `pontoon policy explain` shows it")
	}
	return nil
}

func checkReason(reason string) error {
	if strings.Trim(reason, " ") == "" || len(reason) > maxReason || strings.ContainsFunc(reason, unicode.IsControl) {
		return invalid(metav1.Noun_NOUN_VERDICT, "reason: got %.80q, expected one line of 1 to %d bytes", reason, maxReason)
	}
	return nil
}

func (t *change) setRevocation(c *metav1.SetRevocation) (*metav1.Result, error) {
	r := c.GetRevocation()
	if err := checkRevocation(r); err != nil {
		return nil, err
	}
	pattern, all := r.GetRepositories(), t.revocations(r.GetWhat(), r.GetId())
	name, scope := RevokedName(r)+" in "+pattern, widestAdminScope(t.rights, pattern)
	i := slices.IndexFunc(all, func(o *metav1.Revocation) bool { return o.GetRepositories() == pattern })
	if i >= 0 {
		if authority := all[i].GetAuthority(); !t.rights.Allows(policy.Administer, authority) {
			return nil, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT,
				"%s was revoked by an admin of %s, and only such an admin can change that", name, authority)
		}
		all = slices.Delete(all, i, i+1)
	}
	project, _, _ := strings.Cut(pattern, "/")
	created, ofProject := slices.DeleteFunc(slices.Clone(all), (*metav1.Revocation).GetInherited), 0
	for _, o := range created {
		if strings.HasPrefix(o.GetRepositories(), project+"/") {
			ofProject++
		}
	}
	switch err := checkReason(r.GetReason()); {
	case c.GetLift() && i < 0:
		return nil, unknown(metav1.Noun_NOUN_VERDICT, "%s: is not revoked by that pattern", name)
	case c.GetLift():
		t.event(&metav1.Event{Action: metav1.Action_ACTION_LIFT_REVOCATION, Repository: pattern, Subject: RevokedName(r)})
	case err != nil:
		return nil, err
	case ofProject >= maxProjectRevocations && scope != policy.Everything && pattern != project+"/**":
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT,
			"%s: is revoked in %d patterns of the project, and no more are accepted: revoke it in %s/**",
			RevokedName(r), ofProject, project)
	case len(created) >= 2*maxRevocations, len(created) >= maxRevocations && scope != policy.Everything:
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT,
			"%s: is revoked in %d patterns, and no more are accepted: revoke it in **", RevokedName(r), len(created))
	default:
		all = append(all, &metav1.Revocation{
			What:         r.GetWhat(),
			Id:           r.GetId(),
			Repositories: pattern,
			Reason:       r.GetReason(),
			Set:          t.stamp(),
			Authority:    scope,
		})
		t.event(&metav1.Event{
			Action:     metav1.Action_ACTION_REVOKE_SIGNATURES,
			Repository: pattern,
			Subject:    RevokedName(r) + ": " + r.GetReason(),
		})
	}
	t.putRevocations(r.GetWhat(), r.GetId(), all)
	return nil, nil
}

func (t *change) putRevocations(kind metav1.Revoked, id []byte, all []*metav1.Revocation) {
	if key := revocationKey(nil, kind, id); len(all) == 0 {
		t.del(key)
	} else {
		t.put(key, &metav1.Revocations{Revocations: all})
	}
}
