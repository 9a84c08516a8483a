package remotes

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/notice"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// checkTimeout limits Check. It is shorter than the timeout of the CLI.
	checkTimeout = 20 * time.Second
	// maxAdvice is the number of remotes that Advice lists individually.
	maxAdvice = 10
	maxUser   = 255
)

// Prepare returns a copy of current with the settings applied and the secrets encrypted, or a KIND_INVALID error. The
// state machine later validates the name and authorizes the change.
func (r *Remotes) Prepare(ctx context.Context, current *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error) {
	row := proto.CloneOf(current)
	if s == nil {
		s = &adminv1.RemoteSettings{}
	}
	setIfGiven(&row.Url, s.Url)
	setIfGiven(&row.User, s.User)
	setIfGiven(&row.Ca, s.Ca)
	setIfGiven(&row.RequestsPerSecond, s.RequestsPerSecond)
	setIfGiven(&row.BytesPerSecond, s.BytesPerSecond)
	setIfGiven(&row.Shared, s.Shared)
	err := r.normalize(ctx, row, current.GetUrl())
	if err == nil {
		err = cmp.Or(setECR(row, current, s), r.setPassword(row, current, s), r.setCertificate(row, current, s))
	}
	if err != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_REMOTE, "remote %s: %w", current.GetName(), err)
	}
	return r.withRevocations(ctx, row)
}

func (r *Remotes) setPassword(row, current *metav1.Remote, s *adminv1.RemoteSettings) (err error) {
	if s.Password != nil && !r.HasSecret(current, "password", s.GetPassword()) {
		row.PasswordIssuers = nil
	}
	switch {
	case s.Password == nil && len(row.GetSealed()) > 0 && sealPurpose(row) != sealPurpose(current):
		err = field.See(errors.New("the stored password is not reused for a different URL or user: "+
			"give a password, or remove the credentials"), "password")
	case s.GetPassword() != "":
		row.Sealed, err = r.cfg.Keys.Seal(sealPurpose(row), []byte(s.GetPassword()))
	case s.Password != nil:
		row.Sealed = nil
	}
	if err == nil && (row.GetUser() == "") != (len(row.GetSealed()) == 0) {
		err = field.See(errors.New("credentials require both a user and a password"), "user", "password")
	}
	return err
}

func setIfGiven[T any](into, given *T) {
	if given != nil {
		*into = *given
	}
}

// normalize validates and normalizes the settings of a remote, except its credentials. It resolves the host only if the URL
// differs from storedURL, so that comparing many unchanged remotes does not wait for DNS. The egress filter also checks each
// connection.
func (r *Remotes) normalize(ctx context.Context, row *metav1.Remote, storedURL string) error {
	u, err := remote.ParseURL(row.GetUrl())
	if err := cmp.Or(err, limitsOf(row).Validate()); err != nil {
		return err
	}
	row.Url = u.String()
	if err := checkUser(row.GetUser()); err != nil {
		return err
	}
	if row.Ca, err = extractCertificates(row.GetCa()); err != nil {
		return field.Prefixf("ca", "", "%w", err)
	}
	if row.GetUrl() == storedURL {
		return nil
	}
	return r.checkEgress(ctx, u.Hostname())
}

func checkUser(user string) error {
	if strings.HasPrefix(user, "robot:") || strings.HasPrefix(user, "user:") {
		return field.Errorf("user", "robots and users log in to Pontoon by name alone: remove the prefix and the colon")
	}
	if len(user) > maxUser || strings.ContainsFunc(user, func(c rune) bool { return c == ':' || !unicode.IsPrint(c) }) {
		err := field.Errorf("user", "expected up to %d bytes without a colon or a control character; give the password separately", maxUser)
		return field.See(err, "password")
	}
	return nil
}

// extractCertificates returns only the certificates of a PEM file, so that a private key is never stored by accident.
func extractCertificates(text string) (string, error) {
	all, damaged := pemfile.Certificates([]byte(text))
	if damaged > 0 {
		return "", fmt.Errorf("CA file: %d of %d certificates are truncated or damaged: copy the file again", damaged, damaged+len(all))
	}
	kept := encodeCertificates(all...)
	if text != "" && kept == nil {
		return "", errors.New("the CA file has no -----BEGIN CERTIFICATE-----: expected PEM certificates")
	}
	return string(kept), nil
}

// Check tests a remote by logging in. If image (REPOSITORY[:TAG]) is not empty, it also looks up that image.
func (r *Remotes) Check(ctx context.Context, row *metav1.Remote, image string) *adminv1.CheckRemoteResponse {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	row, err := r.withRevocations(ctx, row)
	if err != nil {
		return &adminv1.CheckRemoteResponse{Problem: err.Error()}
	}
	c, err := r.newClient(row, uncachedTokens{r.accountOf(row)}, nil)
	if err != nil {
		return &adminv1.CheckRemoteResponse{Problem: err.Error()}
	}
	defer c.transport.CloseIdleConnections()
	out := &adminv1.CheckRemoteResponse{}
	if out.Digest, err = probe(ctx, c.Client, image); err != nil {
		out.Problem = explain(row, err) + suggestOmittingHost(image, err)
	}
	if b := c.Budget(); b.Limit > 0 {
		out.PullLimit, out.PullsRemaining, out.PullWindow = b.Limit, b.Remaining, durationpb.New(b.Window)
	}
	return out
}

// uncachedTokens uses an account's rate limit budget but bypasses its token cache, because a cached token would hide a
// wrong password.
type uncachedTokens struct{ remote.Shared }

func (uncachedTokens) Token(context.Context, string, string) (remote.Token, error) {
	return remote.Token{}, nil
}
func (uncachedTokens) Offer(context.Context, string, remote.Token) {}

func probe(ctx context.Context, c *remote.Client, image string) (digest string, err error) {
	if image == "" {
		return "", c.CheckLogin(ctx)
	}
	name, digest, _ := strings.Cut(image, "@")
	repository, tag, _ := strings.Cut(name, ":")
	d, err := c.HeadManifest(ctx, repository, cmp.Or(digest, tag, "latest"))
	return d.Digest.String(), err
}

// suggestOmittingHost returns a hint if the lookup of an image may have failed because its name starts with a host, as in
// docker pull. Many registries deny access to unknown names, which looks like a wrong password.
func suggestOmittingHost(image string, err error) string {
	host, _, hasPath := strings.Cut(image, "/")
	badName := errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrDenied) || errors.Is(err, remote.ErrRejected)
	if !badName || !hasPath || !strings.ContainsAny(host, ".:") {
		return ""
	}
	return fmt.Sprintf("; if %.80q is the registry's host, omit it from the image name", host)
}

// explain returns the error text with a suggested fix.
func explain(row *metav1.Remote, err error) string {
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	record, notTLS := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case notTLS && string(record.RecordHeader[:]) == "HTTP/":
		address := strings.TrimPrefix(row.GetUrl(), "https://")
		return "the registry uses plain HTTP: if that is intended, change the remote's URL to http://" + address
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response within %v", checkTimeout)
	case unknownCA:
		return fmt.Sprintf("%v; add the registry's CA certificate to the remote", err)
	case isCertificateAlert(err) && row.GetClientCertificate() == nil:
		return fmt.Sprintf("%v; if the registry requires a client certificate, add one to the remote", err)
	case isCertificateAlert(err):
		return fmt.Sprintf("%v; the registry may not accept the client certificate: replace it", err)
	case errors.Is(err, remote.ErrDenied) && row.GetEcr() != nil:
		return fmt.Sprintf("%v; check the AWS credentials of this node, and the IAM policies that apply to them", err)
	case errors.Is(err, remote.ErrDenied) && row.GetUser() != "":
		return fmt.Sprintf("%v; the credentials of %s are wrong or lack permission: change the remote's password", err, row.GetUser())
	case errors.Is(err, remote.ErrDenied):
		return fmt.Sprintf("%v; add a user and a password to the remote", err)
	}
	return err.Error()
}

// Problem returns the reason why this node cannot use a remote or will soon be unable to, or "" if there is none.
func (r *Remotes) Problem(row *metav1.Remote) string {
	return r.noticeOf(row).GetText()
}

// noticeOf returns the Problem of a remote, or nil. Each kind has its own ID, because nodes can have different problems.
func (r *Remotes) noticeOf(row *metav1.Remote) *adminv1.Notice {
	resource := "remote/" + row.GetName()
	if text := r.lockedProblem(row); text != "" {
		return notice.New(text, "remote-locked", resource)
	}
	if text := r.renewalProblem(row); text != "" {
		return notice.New(text, "remote-renewal", resource)
	}
	if text := expiryProblem(row); text != "" {
		return notice.New(text, "remote-expiry", resource)
	}
	return nil
}

// lockedProblem describes a password or client key that was revoked or that this node cannot decrypt, or returns "".
func (r *Remotes) lockedProblem(row *metav1.Remote) string {
	_, passwordErr := r.password(row)
	_, keyErr := r.clientKey(row)
	if err := cmp.Or(passwordErr, keyErr); err != nil {
		return err.Error()
	}
	return ""
}

func problems(v *meta.View, describe func(*metav1.Remote) string) (out []string) {
	rows, _ := v.Remotes() // the node's health checks report an unreadable state
	for _, row := range rows {
		if problem := describe(row); problem != "" {
			out = append(out, problem)
		}
	}
	return out
}

// Advice returns a message for each remote that needs the operator's attention. Beyond ten, it summarizes the rest.
func (r *Remotes) Advice(v *meta.View) []string {
	notices, _ := r.Notices(v) // The node's health checks report an unreadable state.
	return notice.Texts(notices)
}

// Notices returns the messages of Advice with their origins.
func (r *Remotes) Notices(v *meta.View) (out []*adminv1.Notice, err error) {
	rows, err := v.Remotes()
	for _, row := range rows {
		row, err := r.withRevocationsIn(v, row)
		if err != nil {
			return out, err
		}
		if n := r.noticeOf(row); n != nil {
			out = append(out, n)
		}
	}
	if more := len(out) - maxAdvice; more > 0 {
		text := fmt.Sprintf("more remotes need attention (%d): see `pontoon remote list`", more)
		out = append(out[:maxAdvice], notice.Plain(text))
	}
	return out, err
}

// Warnings returns the Advice for the local state.
func (r *Remotes) Warnings() []string { return notice.Texts(r.LocalNotices()) }

// LocalNotices returns the Notices for the local state.
func (r *Remotes) LocalNotices() (out []*adminv1.Notice) {
	// Health checks report errors.
	_ = r.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) {
		out, err = r.Notices(v)
		return err
	})
	return out
}

// Figures holds the statistics that are exported as metrics.
type Figures = struct {
	// Locked counts the remotes whose password or client key this node cannot decrypt.
	Locked int
	// Logins counts this node's logins that got a response, and Refused its requests that the rate limit budget denied,
	// since it started.
	Logins, Refused uint64
}

// Figures returns the current statistics, from the local state.
func (r *Remotes) Figures() Figures {
	f := Figures{Logins: r.accounts.logins.Load(), Refused: r.accounts.refused.Load()}
	// Health checks report errors.
	_ = r.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) error {
		f.Locked = len(problems(v, func(row *metav1.Remote) string {
			if meta.RemotePasswordRevoked(row) || meta.RemoteKeyRevoked(row) {
				return ""
			}
			return r.lockedProblem(row)
		}))
		return nil
	})
	return f
}
