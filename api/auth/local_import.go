package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxImportProblems limits the invalid lines that ReadHtpasswd reports individually.
const maxImportProblems = 1000

// ReadHtpasswd converts an htpasswd file to users for an import, sorted by name, and describes the unusable lines. If file
// is nil, it reads this node's file.
func (a *Authenticator) ReadHtpasswd(ctx context.Context, file []byte) (users []*metav1.ImportedUser, problems []string, err error) {
	isOwnFile := file == nil
	switch {
	case !a.supportsLocal():
		return nil, nil, errNoLocalUsers
	case len(file) > maxFile:
		return nil, nil, badRequest("the htpasswd file is longer than %d bytes: import it in parts", maxFile)
	case !isOwnFile:
	case a.cfg.Path == "":
		return nil, nil, badRequest("this node has no htpasswd file: name the file to import")
	default:
		file, _, err = a.users.readBytes()
		if err != nil {
			return nil, nil, badRequest("read this node's htpasswd file: %v", err)
		}
	}
	hashes, _, problems := parseHtpasswd(file, maxImportProblems)
	if !isOwnFile {
		taken, err := a.removeTakenNames(ctx, hashes)
		if err != nil {
			return nil, nil, err
		}
		problems = append(problems, taken...)
	}
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		user := &metav1.ImportedUser{Subject: policy.KindUser + name}
		err := errors.Join(policy.CheckSubject(user.GetSubject()), CheckHash(string(hashes[name])), a.checkUnsetLine(name, hashes[name]))
		if err != nil {
			problems = append(problems, fmt.Sprintf("user %q: %v", name, err))
			continue
		}
		if user.Password, err = SealHash(a.cfg.Sealer, user.GetSubject(), string(hashes[name])); err != nil {
			return nil, nil, err
		}
		users = append(users, user)
	}
	return users, problems, nil
}

// checkUnsetLine rejects a new hash for a user of a file that is no longer configured, because an import keeps the roles and tokens.
func (a *Authenticator) checkUnsetLine(name string, hash []byte) error {
	return a.viewLocal(func(v *meta.View) error {
		subject := policy.KindUser + name
		if v.Access().UnsetLine(subject) != "" && !v.Access().IsRemovedLine(subject, fingerprint(name, hash)) {
			return errors.New("the former htpasswd file had another hash for the name: first confirm or delete that user")
		}
		return v.Err()
	})
}

// removeTakenNames removes and describes the lines that would take over a user whom the metadata may not know (AUTH-10).
func (a *Authenticator) removeTakenNames(ctx context.Context, hashes map[string][]byte) (problems []string, err error) {
	own, directory := a.users.snapshot().hashes, a.cfg.Elsewhere.Directory
	skip := func(name, reason string) {
		delete(hashes, name)
		problems = append(problems, fmt.Sprintf("user %q: %s", name, reason))
	}
	for _, name := range a.withoutIgnored(slices.Sorted(maps.Keys(hashes))) {
		switch {
		case bytes.Equal(own[name], hashes[name]):
		case own[name] != nil:
			skip(name, "this node's htpasswd file has another hash for the name: import the node's file first")
		case directory != nil:
			_, err := directory.Lookup(ctx, name)
			if errors.Is(err, ErrUnavailable) {
				return nil, fmt.Errorf("check that the names are not in the LDAP directory: %w", providerError(err))
			}
			if err == nil {
				skip(name, "the name belongs to a user of the LDAP directory")
			}
		}
	}
	return problems, nil
}
