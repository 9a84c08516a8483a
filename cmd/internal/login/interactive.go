package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// interactiveTimeout is how long a user has to log in at the issuer.
const interactiveTimeout = 10 * time.Minute

// tokens are an ID token and, optionally, the access token that was issued with it.
type tokens struct{ id, access string }

// interactiveToken lets the user log in at one of the registry's issuers. It returns the access token only if the ID token
// lacks a claim that the registry expects.
func (o Options) interactiveToken(ctx context.Context, r Registry, providers []auth.Provider, prompts io.Writer) (tokens, error) {
	p, err := chooseProvider(providers, o.Provider)
	if err != nil {
		return tokens{}, err
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, issuerClient()), interactiveTimeout)
	defer cancel()
	var token tokens
	c, err := discover(ctx, p, r.Local())
	switch {
	case err != nil:
	case o.Device || (o.Port == 0 && browserCommand() == nil && c.Endpoint.DeviceAuthURL != ""):
		token, err = deviceFlow(ctx, c, prompts)
	default:
		token, err = browserFlow(ctx, c, o.Port, prompts)
	}
	if err != nil {
		return tokens{}, fmt.Errorf("log in at %.200s: %.500s", Printable(p.Issuer), Printable(err.Error()))
	}
	if hasClaims(token.id, p.Claims) {
		token.access = ""
	}
	return token, nil
}

// hasClaims reports whether an unverified ID token has a value for each of the claims. Nested claims count as missing.
func hasClaims(idToken string, names []string) bool {
	var claims map[string]json.RawMessage
	return json.Unmarshal(tokenPayload(idToken), &claims) == nil && !slices.ContainsFunc(names, func(name string) bool {
		return slices.Contains([]string{"", "null", "[]"}, string(claims[name]))
	})
}

func chooseProvider(providers []auth.Provider, name string) (auth.Provider, error) {
	var names []string
	for _, p := range providers {
		if p.Name == name || (name == "" && len(providers) == 1) {
			return p, nil
		}
		names = append(names, p.Name)
	}
	if names == nil {
		return auth.Provider{}, errors.New("the registry has no issuer for interactive login: " +
			"run `docker login`, or use --id-token in a CI job")
	}
	return auth.Provider{}, fmt.Errorf("expected --provider with one of %.500s", Printable(strings.Join(names, ", ")))
}

// discover reads the provider's configuration (OpenID Connect Discovery 1.0, section 4). Plain HTTP is accepted only on
// loopback, and only if the registry is local.
func discover(ctx context.Context, p auth.Provider, local bool) (*oauth2.Config, error) {
	if _, err := parseSecureURL(p.Issuer, local); err != nil {
		return nil, err
	}
	var d struct {
		Issuer    string   `json:"issuer"`
		Authorize string   `json:"authorization_endpoint"`
		Token     string   `json:"token_endpoint"`
		Device    string   `json:"device_authorization_endpoint"`
		Methods   []string `json:"token_endpoint_auth_methods_supported"`
	}
	if err := getJSON(ctx, strings.TrimSuffix(p.Issuer, "/")+"/.well-known/openid-configuration", http.Header{}, &d); err != nil {
		return nil, err
	}
	if d.Issuer != p.Issuer {
		return nil, fmt.Errorf("the provider reports the issuer %.200q, which must exactly match the issuer in auth.oidc", d.Issuer)
	}
	for _, endpoint := range []string{d.Authorize, d.Token, cmp.Or(d.Device, d.Token)} {
		if _, err := parseSecureURL(endpoint, local); err != nil {
			return nil, fmt.Errorf("the provider's endpoints: %w", err)
		}
	}
	style := oauth2.AuthStyleInParams // with auto-detection, the library would send each poll twice
	if p.ClientSecret != "" && !slices.Contains(d.Methods, "client_secret_post") {
		style = oauth2.AuthStyleInHeader
	}
	return &oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Scopes: p.Scopes,
		Endpoint: oauth2.Endpoint{AuthURL: d.Authorize, TokenURL: d.Token, DeviceAuthURL: d.Device, AuthStyle: style}}, nil
}

func parseSecureURL(text string, local bool) (*url.URL, error) {
	u, err := url.Parse(text)
	if err == nil && u.Host != "" && (u.Scheme == "https" || (u.Scheme == "http" && local && remote.Loopback(u))) {
		return u, nil
	}
	return nil, fmt.Errorf("got %.200q, expected an https URL", text)
}

func issuerClient() *http.Client {
	transport := outbound.Transport(nil)
	transport.Proxy, transport.ForceAttemptHTTP2, transport.DisableKeepAlives = http.ProxyFromEnvironment, true, true
	return &http.Client{
		Transport: transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func getJSON(ctx context.Context, address string, header http.Header, response any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	req.Header = header
	res, err := issuerClient().Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s%s responded with %d, expected 200", req.URL.Host, req.URL.Path, res.StatusCode)
	}
	return decode(res.Body, "the provider's response", response)
}

// deviceFlow returns the tokens from the device authorization flow of RFC 8628.
func deviceFlow(ctx context.Context, c *oauth2.Config, prompts io.Writer) (tokens, error) {
	if c.Endpoint.DeviceAuthURL == "" {
		return tokens{}, errors.New("the provider does not support the device flow: omit --device. " +
			"Over SSH, forward a port and specify it with --port")
	}
	verifier := oauth2.GenerateVerifier() // RFC 8628 has no PKCE, but Keycloak can require it, and others ignore it
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	if c.ClientSecret != "" {
		options = append(options, oauth2.SetAuthURLParam("client_secret", c.ClientSecret))
	}
	code, err := c.DeviceAuth(ctx, options...)
	if err != nil {
		return tokens{}, err
	}
	verb.Say(prompts, "On any device, open %s and enter the code %s", Printable(code.VerificationURI), Printable(code.UserCode))
	token, err := c.DeviceAccessToken(ctx, code, oauth2.VerifierOption(verifier))
	if err != nil {
		return tokens{}, fmt.Errorf("wait for the code to be entered: %w", err)
	}
	return extractTokens(token)
}

func extractTokens(t *oauth2.Token) (tokens, error) {
	if token, _ := t.Extra("id_token").(string); compactJWT.MatchString(token) {
		return tokens{token, t.AccessToken}, nil
	}
	return tokens{}, errors.New("the provider returned no signed ID token: allow the openid scope for the client")
}
