// Package ldap implements auth.Directory for OpenLDAP, Active Directory and compatible servers. It searches for a user
// with a service account, verifies the password with a bind, and collects the user's groups.
//
// # Guarantees
//
//   - LDAP-1: A server's results are trusted only after a health check on the same connection has found users and groups.
//   - LDAP-2: Only that health check affects a server's circuit breaker. It involves no user input, so clients cannot
//     trip the breaker.
//   - LDAP-3: A result is complete or an error: a server's size limit never yields fewer groups. Beyond this package's
//     own limits the nearest groups are used, because otherwise a user who may create groups could prevent their account
//     from being rechecked.
//   - LDAP-4: Passwords are sent only to the configured servers. Referrals are not followed.
//   - LDAP-5: Errors from Login and Lookup do not reveal the cause, which is reported by the log, Check and Try. User
//     input appears in none of them.
//
// # Non-guarantees
//
//   - The package neither caches results nor throttles guessing; package auth does both.
//   - It does not read primary groups.
package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"
	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// maxCalls limits concurrent calls. It is higher than the number of concurrent logins that package auth allows.
const maxCalls = 32

var (
	errUnavailable   = fmt.Errorf("the directory %w", auth.ErrUnavailable)
	errAbsent        = fmt.Errorf("the name %w", auth.ErrAbsent)
	errLocked        = fmt.Errorf("the name %w", auth.ErrLocked)
	errAmbiguous     = errors.New("several entries of the directory have the name")
	errWrongPassword = errors.New("the directory does not accept the password")
)

// Directory is a client for the replicas of one LDAP directory. It is safe for concurrent use.
type Directory struct {
	cfg     Config
	servers []*server
	calls   *semaphore.Weighted
}

// Open validates c and reads its files, but contacts no server. Its errors have the same form as those of Validate.
func Open(c Config) (*Directory, error) {
	d := &Directory{cfg: c.withDefaults(), calls: semaphore.NewWeighted(maxCalls)}
	if err := cmp.Or(c.Validate(), d.cfg.load()); err != nil {
		return nil, err
	}
	for _, s := range c.URLs {
		u, err := c.parseURL(s)
		if err != nil {
			return nil, err
		}
		d.servers = append(d.servers, newServer(&d.cfg, u))
	}
	return d, nil
}

// Unread returns an error if the password or CA file could not be reloaded, so that an earlier version is still in use.
func (d *Directory) Unread() error { return errors.Join(d.cfg.secret.Problem(), d.cfg.roots.Problem()) }

// Close closes the idle connections.
func (d *Directory) Close() {
	for _, s := range d.servers {
		s.closeIdle()
	}
}

// Login verifies a password. An error that does not wrap auth.ErrUnavailable rejects the login.
func (d *Directory) Login(ctx context.Context, username, password string) (auth.Person, error) {
	// A bind without a password may succeed as anonymous (RFC 4513, 5.1.2), and a server written in C may stop reading at
	// a NUL.
	if password == "" || strings.ContainsRune(password, 0) {
		return auth.Person{}, errWrongPassword
	}
	return d.query(ctx, func(c *conn) (auth.Person, error) {
		entry, err := c.user(username)
		if err == nil {
			err = c.tryPassword(entry.DN, password)
		}
		if err != nil {
			return auth.Person{}, err
		}
		return c.person(entry)
	})
}

// Lookup finds a user without a password. Only auth.ErrAbsent means that the user no longer exists or may not log in.
func (d *Directory) Lookup(ctx context.Context, name string) (auth.Person, error) {
	return d.lookup(ctx, (*conn).user, name)
}

// LookupID is like Lookup, but finds the user by auth.Person.ID. It is slow if the server has no index for that attribute.
func (d *Directory) LookupID(ctx context.Context, id string) (auth.Person, error) {
	return d.lookup(ctx, (*conn).userWithID, id)
}

func (d *Directory) lookup(ctx context.Context, find func(*conn, string) (*goldap.Entry, error), key string) (auth.Person, error) {
	return d.query(ctx, func(c *conn) (auth.Person, error) {
		entry, err := find(c, key)
		if err != nil {
			return auth.Person{}, err
		}
		return c.person(entry)
	})
}

// isConclusive reports whether err is a definite result from a working server.
func isConclusive(err error) bool {
	return err == nil || errors.Is(err, auth.ErrAbsent) || errors.Is(err, errAmbiguous) || errors.Is(err, errWrongPassword)
}

// query tries the servers in order and returns the first conclusive result. Each gets an equal share of the remaining
// time, so a hanging server leaves time for the next.
func (d *Directory) query(ctx context.Context, operation func(*conn) (auth.Person, error)) (p auth.Person, err error) {
	if !d.calls.TryAcquire(1) {
		return p, errUnavailable
	}
	defer d.calls.Release(1)
	end, servers := time.Now().Add(d.cfg.Timeout), slices.DeleteFunc(slices.Clone(d.servers), (*server).isBreakerOpen)
	for i, s := range servers {
		err := s.withConn(ctx, time.Until(end)/time.Duration(len(servers)-i), func(c *conn) (err error) {
			p, err = operation(c)
			return err
		})
		if isConclusive(err) {
			return p, err
		}
	}
	return auth.Person{}, errUnavailable
}

// Try runs the health check on every server, within Config.Timeout in total: it connects, binds as the service account,
// and searches for a user and a group. Its error is meant for operators.
func (d *Directory) Try(ctx context.Context) error {
	end := time.Now().Add(d.cfg.Timeout)
	for i, s := range d.servers {
		_ = s.withConn(ctx, time.Until(end)/time.Duration(len(d.servers)-i), func(*conn) error { return nil }) // Check reports the error
	}
	return cmp.Or(d.Check(ctx), ctx.Err())
}

// Run keeps the result of Check current without logins. It tries the servers every minute, and more often while one is
// failing. It returns nil when ctx is done.
func (d *Directory) Run(ctx context.Context) error {
	for last := (time.Time{}); ; {
		if d.Failing() > 0 || time.Since(last) >= time.Minute {
			health.Allow(ctx, d.cfg.Timeout)
			_, last = d.Try(ctx), time.Now() // Check returns the error
		}
		health.Done(ctx, d.Check(ctx), time.Now().Add(d.cfg.breakerTimeout()))
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(d.cfg.breakerTimeout()):
		}
	}
}

// Check returns an error for operators that lists the servers whose last request failed, with the causes. It contacts no
// server.
func (d *Directory) Check(context.Context) error {
	if all := d.failures(); len(all) > 0 {
		return errors.New(strings.Join(all, "; "))
	}
	return nil
}

// Failing returns the number of servers that Check reports.
func (d *Directory) Failing() int { return len(d.failures()) }

func (d *Directory) failures() (all []string) {
	for _, s := range d.servers {
		if reason := s.failure.Load(); reason != nil {
			all = append(all, s.url.String()+": "+*reason)
		}
	}
	return all
}
