package gcs

import (
	"context"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// signTimeout limits how long a pull waits for IAM before the layer is served directly.
	signTimeout = 2 * time.Second
	// signPause is how long IAM is not asked after it failed to sign.
	signPause = time.Minute
)

// Presign implements blobs.Store with a V4 signed URL. Without a service account key it calls IAM, and returns
// blobs.ErrUnsupported if that fails for any reason, so that the layer is served directly.
func (s *Store) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return s.presign(ctx, key, lifetime, validateKey)
}

func (s *Store) presign(ctx context.Context, key string, lifetime time.Duration, validate func(string) error) (string, error) {
	if err := validate(key); err != nil {
		return "", fmt.Errorf("presign: %w", err)
	}
	if lifetime < time.Second || lifetime > 7*24*time.Hour {
		return "", fmt.Errorf("presign: lifetime %v: must be 1s to 7 days", lifetime)
	}
	id := s.transport.identity.Load()
	id.mu.Lock()
	err, paused := id.signErr, time.Now().Before(id.nextSign)
	id.mu.Unlock()
	if !paused {
		var signed string
		if signed, err = s.signURL(ctx, id, key, lifetime); err == nil {
			return signed, nil
		}
		if ctx.Err() == nil {
			id.mu.Lock()
			id.signErr, id.nextSign = err, time.Now().Add(signPause)
			id.mu.Unlock()
		}
	}
	// The cause is not wrapped: a failure of IAM says nothing about the bucket, and must not open the circuit breaker.
	return "", fmt.Errorf("presign %s: %w: %v", key, blobs.ErrUnsupported, err) //nolint:errorlint // see above
}

// signURL follows https://cloud.google.com/storage/docs/access-control/signing-urls-manually.
func (s *Store) signURL(ctx context.Context, id *identity, key string, lifetime time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, signTimeout)
	defer cancel()
	email, err := s.serviceAccount(ctx, id)
	if err != nil {
		return "", err
	}
	endpoint, err := url.Parse(s.config.endpoint())
	if err != nil {
		return "", err
	}
	query, text := stringToSign(endpoint.Hostname(), s.xmlPath(key), email, time.Now(), lifetime)
	signature, err := s.sign(ctx, id, email, text)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s%s?%s&X-Goog-Signature=%x", endpoint, s.xmlPath(key), query, signature), nil
}

// stringToSign returns the query of a signed GET request without the signature, and the text that must be signed.
func stringToSign(host, path, email string, now time.Time, lifetime time.Duration) (query, text string) {
	date := now.UTC().Format("20060102T150405Z")
	credentialScope := date[:8] + "/auto/storage/goog4_request"
	query = fmt.Sprintf("X-Goog-Algorithm=GOOG4-RSA-SHA256&X-Goog-Credential=%s&X-Goog-Date=%s&X-Goog-Expires=%d&X-Goog-SignedHeaders=host",
		escape(email+"/"+credentialScope), date, lifetime/time.Second)
	canonical := fmt.Appendf(nil, "GET\n%s\n%s\nhost:%s\n\nhost\nUNSIGNED-PAYLOAD", path, query, host)
	return query, fmt.Sprintf("GOOG4-RSA-SHA256\n%s\n%s\n%x", date, credentialScope, sha256.Sum256(canonical))
}

// serviceAccount returns the email address of the service account that signs.
func (s *Store) serviceAccount(ctx context.Context, id *identity) (string, error) {
	id.mu.Lock()
	email := id.email
	id.mu.Unlock()
	if email == "" && id.metadataHost != "" {
		x := &tokenExchange{transport: s.transport, id: id}
		body, err := readMetadata(x.bind(ctx), id.metadataHost, "email")
		if err != nil {
			return "", fmt.Errorf("ask the metadata server for the service account: %w", err)
		}
		email = strings.TrimSpace(string(body))
	}
	if !strings.Contains(email, "@") { // GKE returns the name of the identity pool for a pod without a service account
		return "", errors.New("only a service account can sign URLs: use a key, or let the workload identity impersonate a service account")
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	id.email = email
	return email, nil
}

// sign signs text with the key, or else with
// https://cloud.google.com/iam/docs/reference/credentials/rest/v1/projects.serviceAccounts/signBlob.
func (s *Store) sign(ctx context.Context, id *identity, email, text string) ([]byte, error) {
	if id.key != nil {
		sum := sha256.Sum256([]byte(text))
		return rsa.SignPKCS1v15(nil, id.key, crypto.SHA256, sum[:])
	}
	body, err := json.Marshal(map[string][]byte{"payload": []byte(text)})
	if err != nil {
		return nil, err
	}
	resp, err := s.send(ctx, request{
		method:      http.MethodPost,
		url:         id.iam + "/v1/projects/-/serviceAccounts/" + url.PathEscape(email) + ":signBlob",
		contentType: "application/json",
		body:        body,
	})
	if err != nil {
		return nil, err
	}
	var signed struct{ SignedBlob []byte }
	if resp.decode(&signed) != nil || len(signed.SignedBlob) == 0 {
		return nil, errors.New("the response of IAM has no signature")
	}
	return signed.SignedBlob, nil
}
