package oidc

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Config is the list auth.oidc.
type Config []Entry

// Entry is an issuer with one audience, for workloads or for people.
type Entry struct {
	// Name stands in mappings and rules. Required.
	Name string
	// Profile is one of Profiles. Default: that of a well-known Issuer, else none.
	Profile string
	// Issuer is the exact iss. Default: the profile's.
	Issuer string
	// Audience must be in aud; for people it is the client's id. Required.
	Audience string
	// JWKS is the file or URL of the keys. Default: found by discovery.
	JWKS string
	// CA is a file of authorities for fetching keys. Default: the system's.
	CA string
	// BearerFile holds a token for fetching keys. It is sent only to the origin of JWKS, or without one to that of Issuer.
	BearerFile string
	// Lifetime is the longest of a secret that a token is traded for. Default 6 h, for people 7 days.
	Lifetime time.Duration
	// People is nil for workloads.
	People *People
}

// Settled answers the entry with its defaults.
func (e Entry) Settled() Entry {
	e.Profile = cmp.Or(e.Profile, recognise(e.Issuer))
	e.Issuer = cmp.Or(e.Issuer, profiles()[e.Profile].issuer)
	if e.People != nil {
		e.People, e.Lifetime = e.People.settled(), cmp.Or(e.Lifetime, 7*24*time.Hour)
	}
	e.Lifetime = cmp.Or(e.Lifetime, 6*time.Hour)
	return e
}

// Validate joins what is wrong with each entry, beginning with its key, such as auth.oidc.0.name. It opens no file.
func (c Config) Validate() error {
	var errs []error
	for i, e := range c {
		e = e.Settled()
		if err := cmp.Or(e.checkName(), e.checkIssuer(), e.checkKeys(), e.checkPeople(), e.checkBeside(c[:i])); err != nil {
			errs = append(errs, fmt.Errorf("auth.oidc.%d.%w", i, err))
		}
	}
	return errors.Join(errs...)
}

func (e Entry) checkName() error {
	if e.Name == auth.ModeHtpasswd || e.Name == policy.SourceLDAP {
		return fmt.Errorf("name: %s is reserved for auth.%[1]s: choose another", e.Name)
	}
	if err := policy.CheckSource(e.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	return nil
}

func (e Entry) checkIssuer() error {
	switch known := recognise(e.Issuer); {
	case e.Profile != "" && !slices.Contains(Profiles(), e.Profile):
		return fmt.Errorf("profile: got %.40q, expected one of %v", e.Profile, Profiles())
	case known != "" && known != e.Profile:
		return fmt.Errorf("profile: got %s, expected %s for this issuer", e.Profile, known)
	case e.Issuer == "":
		return errors.New("issuer: is missing: name the iss of its tokens, exactly")
	case (e.JWKS == "" || e.People != nil) && (!private(e.Issuer) || strings.ContainsAny(e.Issuer, "?#")):
		return errors.New("issuer: expected an https URL without a login or query (http only on loopback)")
	case e.Audience == "":
		return errors.New("audience: is missing, so tokens for other services would be accepted: set the registry's host, or for people the client's id")
	}
	return nil
}

func (e Entry) checkKeys() error {
	if e.onDisk() && (e.CA != "" || e.BearerFile != "") {
		return errors.New("jwks: is a file, so nothing is fetched: leave out ca and bearerfile")
	}
	if e.JWKS != "" && !e.onDisk() && !private(e.JWKS) {
		return errors.New("jwks: expected a file, or an https URL without a login (http only on loopback)")
	}
	return nil
}

func (e Entry) checkBeside(others Config) error {
	for _, other := range others {
		if other.Name == e.Name {
			return fmt.Errorf("name: %s is used twice", e.Name)
		}
		if other.Settled().Issuer == e.Issuer && other.Audience == e.Audience {
			return fmt.Errorf("audience: %s has the same issuer and audience: give each entry an audience of its own", other.Name)
		}
	}
	return nil
}

func (e Entry) onDisk() bool { return e.JWKS != "" && !strings.Contains(e.JWKS, "://") }

// private says whether nobody on the network can change what a URL answers.
func private(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Host != "" && u.User == nil && (u.Scheme == "https" || u.Scheme == "http" && loopback(u))
}

func loopback(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || u.Hostname() == "localhost"
}
