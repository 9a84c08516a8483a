package oidc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/sync/singleflight"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// maxRedeeming is how many codes are at one issuer at once (OIDC-6).
const maxRedeeming = 16

// codeFlow logs browsers in at the issuer of one entry, as the client that `pontoon login` is.
type codeFlow struct {
	Entry
	log       *slog.Logger
	redeeming chan struct{}
	flight    singleflight.Group
	last      atomic.Pointer[discovered]
}

// discovered has the endpoints of the last discovery that succeeded, and until when nobody asks again.
type discovered struct {
	endpoint oauth2.Endpoint
	until    time.Time
}

// Begin implements auth.CodeFlow.
func (s *Issuers) Begin(ctx context.Context, t auth.Trip) (string, error) {
	_, client, err := s.client(ctx, t)
	if err != nil {
		return "", err
	}
	return client.AuthCodeURL(t.State, oauth2.S256ChallengeOption(t.Verifier), oauth2.SetAuthURLParam("nonce", t.Nonce)), nil
}

// Redeem implements auth.CodeFlow.
func (s *Issuers) Redeem(ctx context.Context, t auth.Trip, code string) (string, error) {
	f, client, err := s.client(ctx, t)
	if err != nil {
		return "", err
	}
	granted, err := f.exchange(ctx, client, code, t.Verifier)
	if no, ok := errors.AsType[*oauth2.RetrieveError](err); ok && no.ErrorCode != "" && no.Response.StatusCode < http.StatusInternalServerError {
		return "", fmt.Errorf("%s refused the code of this login: %.40q %.300q", f.Name, no.ErrorCode, strings.ReplaceAll(no.ErrorDescription, code, "…"))
	} else if ok {
		err = fmt.Errorf("its token endpoint responds with %d", no.Response.StatusCode) // the body may be anything
	}
	if err != nil {
		f.log.WarnContext(ctx, "the code of a login cannot be redeemed", "error", err)
		return "", f.unavailable()
	}
	token, _ := granted.Extra("id_token").(string)
	if token == "" {
		return "", fmt.Errorf("%s gave no ID token: allow the client the scope openid", f.Name)
	}
	return token, nil
}

func (s *Issuers) client(ctx context.Context, t auth.Trip) (*codeFlow, *oauth2.Config, error) {
	f := s.flows[t.Provider]
	if f == nil {
		return nil, nil, fmt.Errorf("%.40q is not an entry of auth.oidc with `people`", t.Provider)
	}
	endpoint := f.endpoint(ctx)
	if endpoint.AuthURL == "" {
		return nil, nil, f.unavailable()
	}
	return f, &oauth2.Config{ClientID: f.Audience, ClientSecret: f.People.PublishedSecret, Scopes: f.People.Scopes, RedirectURL: t.Redirect, Endpoint: endpoint}, nil
}

func (f *codeFlow) unavailable() error {
	return fmt.Errorf("the issuer %s %w: the node's log shows why", f.Name, auth.ErrUnavailable)
}

// source has no bearer file: that is for keys alone.
func (f *codeFlow) source() source { return source{issuer: f.Issuer, ca: f.CA} }

// endpoint is empty while no discovery has succeeded.
func (f *codeFlow) endpoint(ctx context.Context) oauth2.Endpoint {
	found, _, _ := f.flight.Do("", func() (any, error) {
		var known discovered
		if last := f.last.Load(); last != nil {
			known = *last
		}
		if time.Now().Before(known.until) {
			return known.endpoint, nil
		}
		// The answer is for all who wait, so it does not end with the first of them.
		if fresh, err := f.discover(context.WithoutCancel(ctx)); err != nil {
			f.log.WarnContext(ctx, "the endpoints of an issuer cannot be fetched", "error", err)
			known.until = time.Now().Add(pause)
		} else {
			known = discovered{fresh, time.Now().Add(freshFor)}
		}
		f.last.Store(&known)
		return known.endpoint, nil
	})
	return found.(oauth2.Endpoint)
}

func (f *codeFlow) discover(ctx context.Context) (oauth2.Endpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	t, err := f.source().transport()
	if err != nil {
		return oauth2.Endpoint{}, err
	}
	defer t.next.CloseIdleConnections()
	doc, err := f.source().discover(ctx, t)
	if err != nil {
		return oauth2.Endpoint{}, err
	}
	if !t.allows(doc.Authorize) || !t.allows(doc.Token) {
		return oauth2.Endpoint{}, fmt.Errorf("got %.200q and %.200q as authorization_endpoint and token_endpoint, expected https URLs", doc.Authorize, doc.Token)
	}
	style := oauth2.AuthStyleInParams // left to guess, the library would send a code twice
	if f.People.PublishedSecret != "" && !slices.Contains(doc.Methods, "client_secret_post") {
		style = oauth2.AuthStyleInHeader
	}
	return oauth2.Endpoint{AuthURL: doc.Authorize, TokenURL: doc.Token, AuthStyle: style}, nil
}

func (f *codeFlow) exchange(ctx context.Context, client *oauth2.Config, code, verifier string) (*oauth2.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	select {
	case f.redeeming <- struct{}{}:
		defer func() { <-f.redeeming }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait behind %d other logins: %w", maxRedeeming, ctx.Err())
	}
	t, err := f.source().transport()
	if err != nil {
		return nil, err
	}
	defer t.next.CloseIdleConnections()
	direct := &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return client.Exchange(context.WithValue(ctx, oauth2.HTTPClient, direct), code, oauth2.VerifierOption(verifier))
}
