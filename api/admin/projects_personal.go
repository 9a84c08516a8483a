package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// personalTimeout limits how long a login waits for its personal project. After a failure, no login waits for
	// personalRetry.
	personalTimeout = 5 * time.Second
	personalRetry   = time.Minute
	// maxPersonalName limits the part of a project's name that comes from a user name, in bytes.
	maxPersonalName = 64
)

// PersonalProjects gives each user a project. It is safe for concurrent use.
type PersonalProjects struct {
	ledger  meta.Ledger
	history *nameHistory
	logins  func() loginMethods

	mu     sync.Mutex // guards failed
	failed time.Time
}

// NewPersonalProjects returns a PersonalProjects that uses the Ledger, HasUser or else Users, and the optional Audit of c.
func NewPersonalProjects(c Config) *PersonalProjects {
	return &PersonalProjects{ledger: c.Ledger, history: newNameHistory(c), logins: c.loginMethods}
}

// Ensure creates the personal project of an authenticated user, unless the user has been given one before. It reports whether
// the user's permissions may have changed. It does nothing for other identities, before command version 10, or while a
// pull-through cache covers all repositories.
func (p *PersonalProjects) Ensure(ctx context.Context, id policy.Identity) (changed bool, err error) {
	user, isUser := strings.CutPrefix(id.Subject, policy.KindUser)
	if !isUser {
		return false, nil
	}
	var names []string
	err = p.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if _, given := v.Access().PersonalProject(id.Subject); !given && v.Access().Projects() == nil && !v.Access().CachesAllNames() {
			names = slices.DeleteFunc(personalNames(user), func(name string) bool { // leave a name to the user who is called exactly that
				return name != user && (p.logins().inHtpasswd(name) || v.Access().Account(policy.KindUser+name) != nil)
			})
		}
		return nil
	})
	if err != nil || len(names) == 0 || p.backingOff() {
		return false, err
	}
	limited, cancel := context.WithTimeout(ctx, personalTimeout)
	defer cancel()
	if err := p.create(limited, id, names); err != nil {
		if ctx.Err() == nil { // a client that hangs up must not delay other users
			p.mu.Lock()
			p.failed = time.Now()
			p.mu.Unlock()
		}
		return false, fmt.Errorf("create the personal project of %s: %w", id.Subject, err)
	}
	return true, nil
}

func (p *PersonalProjects) backingOff() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.failed) < personalRetry
}

func (p *PersonalProjects) create(ctx context.Context, id policy.Identity, names []string) error {
	used, err := p.history.hadRepositories(ctx, names[0])
	if err != nil {
		return err
	}
	err = p.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		if used && !v.Access().ProjectExists(names[0]) { // Apply decides about a project that exists
			names = names[1:]
		}
		return nil
	})
	if err != nil {
		return err
	}
	_, err = p.ledger.Propose(ctx, &metav1.Command{ // without a subject, the node acts on its own authority
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: id.Subject, Method: id.Method}},
		Kind: &metav1.Command_CreatePersonalProject{
			CreatePersonalProject: &metav1.CreatePersonalProject{Subject: id.Subject, Names: names},
		},
	})
	return err
}

// notInProjectName matches the characters between two runs of letters and digits.
var notInProjectName = regexp.MustCompile(`[^a-z0-9]+`)

// personalNames returns the possible names of a user's project, best first: the user name as far as a project name allows, and
// the same with a short and a long hash of the exact user name.
func personalNames(user string) (names []string) {
	base := strings.ToLower(user)
	if len(base) > maxPersonalName || policy.CheckProjectName(base) != nil {
		base = notInProjectName.ReplaceAllStringFunc(base, func(separator string) string {
			if separator == "." || separator == "_" {
				return separator
			}
			return "-"
		})
		base = strings.Trim(base[:min(len(base), maxPersonalName)], "._-")
	}
	names = []string{base}
	if base == "" {
		names, base = nil, "user"
	}
	sum := sha256.Sum256([]byte(user))
	return append(names, fmt.Sprintf("%s-%x", base, sum[:3]), fmt.Sprintf("%s-%x", base, sum[:10]))
}
