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

// maxRedeeming limits concurrent token and userinfo requests at one issuer (OIDC-6).
const maxRedeeming = 16

// codeFlow runs the authorization code flow for one entry. It uses the same client ID as `pontoon login`.
type codeFlow struct {
	Entry
	log       *slog.Logger
	redeeming chan struct{}
	flight    singleflight.Group
	last      atomic.Pointer[cachedEndpoint]
}

// endpoints are the URLs of an issuer. userinfo is empty if the issuer has no such endpoint.
type endpoints struct {
	oauth2.Endpoint
	userinfo string
}

// cachedEndpoint holds the endpoints of the last successful discovery, and the time of the next attempt.
type cachedEndpoint struct {
	endpoint endpoints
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
	idToken, _, err := s.RedeemTokens(ctx, t, code)
	return idToken, err
}

// RedeemTokens implements auth.Userinfo.
func (s *Issuers) RedeemTokens(ctx context.Context, t auth.Trip, code string) (idToken, accessToken string, _ error) {
	f, client, err := s.client(ctx, t)
	if err != nil {
		return "", "", err
	}
	var granted *oauth2.Token
	err = f.withClient(ctx, func(ctx context.Context, direct *http.Client) (err error) {
		granted, err = client.Exchange(context.WithValue(ctx, oauth2.HTTPClient, direct), code, oauth2.VerifierOption(t.Verifier))
		return err
	})
	rejection, ok := errors.AsType[*oauth2.RetrieveError](err)
	if ok && rejection.ErrorCode != "" && rejection.Response.StatusCode < http.StatusInternalServerError {
		return "", "", fmt.Errorf("%s rejected the code of this login: %.40q %.300q",
			f.Name, rejection.ErrorCode, strings.ReplaceAll(rejection.ErrorDescription, code, "…"))
	} else if ok {
		err = fmt.Errorf("its token endpoint responds with %d", rejection.Response.StatusCode) // the body is untrusted
	}
	if err != nil {
		f.log.WarnContext(ctx, "the code of a login cannot be redeemed", "error", err)
		return "", "", f.unavailable()
	}
	token, _ := granted.Extra("id_token").(string)
	if token == "" {
		return "", "", fmt.Errorf("%s gave no ID token: allow the client the scope openid", f.Name)
	}
	return token, granted.AccessToken, nil
}

func (s *Issuers) client(ctx context.Context, t auth.Trip) (*codeFlow, *oauth2.Config, error) {
	f := s.flows[t.Provider]
	if f == nil {
		return nil, nil, fmt.Errorf("%.40q is not an entry of auth.oidc with `people`", t.Provider)
	}
	endpoint := f.endpoints(ctx).Endpoint
	if endpoint.AuthURL == "" {
		return nil, nil, f.unavailable()
	}
	return f, &oauth2.Config{
		ClientID:     f.Audience,
		ClientSecret: f.People.PublishedSecret,
		Scopes:       f.People.Scopes,
		RedirectURL:  t.Redirect,
		Endpoint:     endpoint,
	}, nil
}

func (f *codeFlow) unavailable() error {
	return fmt.Errorf("the issuer %s %w: the node's log shows why", f.Name, auth.ErrUnavailable)
}

// source returns the settings for requests to the issuer. It omits the bearer file, which is only for fetching keys.
func (f *codeFlow) source() source { return source{issuer: f.Issuer, ca: f.CA} }

// endpoints returns the issuer's endpoints. They are empty until a discovery has succeeded.
func (f *codeFlow) endpoints(ctx context.Context) endpoints {
	found, _, _ := f.flight.Do("", func() (any, error) {
		var cached cachedEndpoint
		if last := f.last.Load(); last != nil {
			cached = *last
		}
		if time.Now().Before(cached.until) {
			return cached.endpoint, nil
		}
		// All waiting logins share the result, so the first one's cancellation must not end the request.
		if fresh, err := f.discover(context.WithoutCancel(ctx)); err != nil {
			f.log.WarnContext(ctx, "the endpoints of an issuer cannot be fetched", "error", err)
			cached.until = time.Now().Add(fetchInterval)
		} else {
			cached = cachedEndpoint{fresh, time.Now().Add(refreshAge)}
		}
		f.last.Store(&cached)
		return cached.endpoint, nil
	})
	return found.(endpoints)
}

func (f *codeFlow) discover(ctx context.Context) (endpoints, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	t, err := f.source().transport()
	if err != nil {
		return endpoints{}, err
	}
	defer t.next.CloseIdleConnections()
	doc, err := f.source().discover(ctx, t)
	if err != nil {
		return endpoints{}, err
	}
	if !t.allows(doc.Authorize) || !t.allows(doc.Token) {
		return endpoints{}, fmt.Errorf("got %.200q and %.200q as authorization_endpoint and token_endpoint, expected https URLs",
			doc.Authorize, doc.Token)
	}
	style := oauth2.AuthStyleInParams // with auto-detection, the library could send a code twice
	if f.People.PublishedSecret != "" && !slices.Contains(doc.Methods, "client_secret_post") {
		style = oauth2.AuthStyleInHeader
	}
	return endpoints{oauth2.Endpoint{AuthURL: doc.Authorize, TokenURL: doc.Token, AuthStyle: style}, doc.Userinfo}, nil
}

// withClient calls send with a client for one request that carries credentials. The client requires HTTPS (OIDC-6).
func (f *codeFlow) withClient(ctx context.Context, send func(context.Context, *http.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	select {
	case f.redeeming <- struct{}{}:
		defer func() { <-f.redeeming }()
	case <-ctx.Done():
		return fmt.Errorf("wait behind %d other logins: %w", maxRedeeming, ctx.Err())
	}
	t, err := f.source().transport()
	if err != nil {
		return err
	}
	defer t.next.CloseIdleConnections()
	return send(ctx, &http.Client{
		Transport:     t,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
}
