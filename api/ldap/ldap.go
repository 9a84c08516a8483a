// Package ldap is auth.Directory for OpenLDAP, Active Directory and their like: it searches for a person as a service
// account, proves the password by a bind, and collects the groups.
//
//	LDAP-1  A server is believed only after it has shown, on the same connection, that it has people and groups.
//	LDAP-2  Only that proof moves a server's breaker. Nothing typed is part of it, so strangers cannot open one.
//	LDAP-3  An answer is whole or a failure: a server's size limit never gives fewer groups. Beyond our own bounds the
//	    nearest count, or whoever may make groups could keep their account from being looked up.
//	LDAP-4  Passwords go to the configured servers only: no referral is followed.
//	LDAP-5  Errors of Login and Lookup name no cause. That is for the log, Check and Try; what was typed is in none of them.
//
// It remembers no answer and slows no guessing: package auth does both. It does not read primary groups.
package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// maxCalls bounds the calls under way. It is above what package auth lets through.
const maxCalls = 32

var (
	errUnavailable = fmt.Errorf("the directory %w", auth.ErrUnavailable)
	errAbsent      = fmt.Errorf("the name %w", auth.ErrAbsent)
	errAmbiguous   = errors.New("several entries of the directory have the name")
	errRefused     = errors.New("the directory does not accept the password")
)

// Directory is safe for concurrent use.
type Directory struct {
	cfg     Config
	servers []*server
	calls   *semaphore.Weighted
}

// Open tries the files of c, and asks no server. Its errors are like those of Validate.
func Open(c Config) (*Directory, error) {
	d := &Directory{cfg: c.withDefaults(), calls: semaphore.NewWeighted(maxCalls)}
	if err := cmp.Or(c.Validate(), d.cfg.load()); err != nil {
		return nil, err
	}
	for _, s := range c.URLs {
		u, err := c.parse(s)
		if err != nil {
			return nil, err
		}
		d.servers = append(d.servers, newServer(&d.cfg, u))
	}
	return d, nil
}

// Unread says which file is not in use as it is now.
func (d *Directory) Unread() error { return errors.Join(d.cfg.secret.Problem(), d.cfg.roots.Problem()) }

// Close ends the connections that no call uses.
func (d *Directory) Close() {
	for _, s := range d.servers {
		s.closeIdle()
	}
}

// Login proves a password. An error that does not wrap auth.ErrUnavailable is a refusal.
func (d *Directory) Login(ctx context.Context, typed, password string) (auth.Person, error) {
	// A bind without a password may succeed, as anonymous (RFC 4513, 5.1.2), and a server in C may read up to the first NUL.
	if password == "" || strings.ContainsRune(password, 0) {
		return auth.Person{}, errRefused
	}
	return d.ask(ctx, func(c *conn) (auth.Person, error) {
		entry, err := c.user(typed)
		if err == nil {
			err = c.tryPassword(entry.DN, password)
		}
		if err != nil {
			return auth.Person{}, err
		}
		return c.person(entry)
	})
}

// Lookup finds a person without their password. Only auth.ErrAbsent says that they have left.
func (d *Directory) Lookup(ctx context.Context, name string) (auth.Person, error) {
	return d.ask(ctx, func(c *conn) (auth.Person, error) {
		entry, err := c.user(name)
		if err != nil {
			return auth.Person{}, err
		}
		return c.person(entry)
	})
}

// verdict is true for what a server that works answers.
func verdict(err error) bool {
	return err == nil || errors.Is(err, errAbsent) || errors.Is(err, errAmbiguous) || errors.Is(err, errRefused)
}

// ask takes the first verdict. Each server has an equal share of the time that is left, so one that hangs leaves some to the next.
func (d *Directory) ask(ctx context.Context, question func(*conn) (auth.Person, error)) (p auth.Person, err error) {
	if !d.calls.TryAcquire(1) {
		return p, errUnavailable
	}
	defer d.calls.Release(1)
	end, servers := time.Now().Add(d.cfg.Timeout), slices.DeleteFunc(slices.Clone(d.servers), (*server).resting)
	for i, s := range servers {
		err := s.use(ctx, time.Until(end)/time.Duration(len(servers)-i), func(c *conn) (err error) {
			p, err = question(c)
			return err
		})
		if verdict(err) {
			return p, err
		}
	}
	return auth.Person{}, errUnavailable
}

// Try connects to each server, binds as the service and searches for somebody and a group, within Config.Timeout for all.
// Its error is for operators.
func (d *Directory) Try(ctx context.Context) error {
	end := time.Now().Add(d.cfg.Timeout)
	for i, s := range d.servers {
		_ = s.use(ctx, time.Until(end)/time.Duration(len(d.servers)-i), func(*conn) error { return nil }) // Check has it
	}
	return cmp.Or(d.Check(ctx), ctx.Err())
}

// Run keeps Check current while nobody logs in: it tries the servers each minute, and more often while one fails. It returns nil
// when ctx ends.
func (d *Directory) Run(ctx context.Context) error {
	for last := (time.Time{}); ; {
		if d.Failing() > 0 || time.Since(last) >= time.Minute {
			_, last = d.Try(ctx), time.Now() // logged
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(d.cfg.rest()):
		}
	}
}

// Check tells operators which servers failed when they were last asked, and why. It asks nobody.
func (d *Directory) Check(context.Context) error {
	if all := d.failures(); len(all) > 0 {
		return errors.New(strings.Join(all, "; "))
	}
	return nil
}

// Failing counts the servers that Check names.
func (d *Directory) Failing() int { return len(d.failures()) }

func (d *Directory) failures() (all []string) {
	for _, s := range d.servers {
		if why := s.failure.Load(); why != nil {
			all = append(all, s.url.String()+": "+*why)
		}
	}
	return all
}
