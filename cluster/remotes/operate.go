package remotes

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// checkTime bounds Check, within the patience of the command line.
	checkTime = 20 * time.Second
	// adviceMost is of how many remotes Advice tells.
	adviceMost = 10
	maxUser    = 255
)

// Prepare answers a row with the settings applied and its password sealed, or KIND_INVALID. Apply judges the name.
func (r *Remotes) Prepare(ctx context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error) {
	row := proto.CloneOf(was)
	if s == nil {
		s = &adminv1.RemoteSettings{}
	}
	take(&row.Url, s.Url)
	take(&row.User, s.User)
	take(&row.Ca, s.Ca)
	take(&row.RequestsPerSecond, s.RequestsPerSecond)
	take(&row.BytesPerSecond, s.BytesPerSecond)
	take(&row.Shared, s.Shared)
	err := r.tidy(ctx, row)
	switch {
	case err != nil:
	case s.Password == nil && len(was.GetSealed()) > 0 && purpose(row) != purpose(was):
		err = errors.New("the stored password is not reused for a different URL or user: give one with --password-file, or use --anonymous")
	case s.GetPassword() != "":
		row.Sealed, err = r.cfg.Keys.Seal(purpose(row), []byte(s.GetPassword()))
	case s.Password != nil:
		row.Sealed = nil
	}
	if err == nil && (row.GetUser() == "") != (len(row.GetSealed()) == 0) {
		err = errors.New("credentials require both --user and --password-file")
	}
	if err != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_REMOTE, "remote %s: %v", was.GetName(), err)
	}
	return row, nil
}

func take[T any](into, given *T) {
	if given != nil {
		*into = *given
	}
}

// tidy judges all of a row but its password, and spells it in one way.
func (r *Remotes) tidy(ctx context.Context, row *metav1.Remote) error {
	u, err := remote.ParseURL(row.GetUrl())
	if err := cmp.Or(err, limitsOf(row).Validate()); err != nil {
		return err
	}
	row.Url = u.String()
	if strings.HasPrefix(row.GetUser(), "robot:") || strings.HasPrefix(row.GetUser(), "user:") {
		return errors.New("user: robots and users log in to Pontoon by name alone: remove the prefix and the colon")
	}
	if len(row.GetUser()) > maxUser || strings.ContainsFunc(row.GetUser(), func(c rune) bool { return c == ':' || !unicode.IsPrint(c) }) {
		return fmt.Errorf("user: expected up to %d bytes without a colon or a control character; give the password with --password-file", maxUser)
	}
	if row.Ca, err = certificates(row.GetCa()); err != nil {
		return err
	}
	return r.forbidden(ctx, u.Hostname())
}

// certificates keeps nothing else of a file, so that no key gets into the ledger by a slip.
func certificates(text string) (string, error) {
	all, damaged := pemfile.Certificates([]byte(text))
	if damaged > 0 {
		return "", fmt.Errorf("CA file: %d of %d certificates are truncated or damaged: copy the file again", damaged, damaged+len(all))
	}
	var kept []byte
	for _, c := range all {
		kept = append(kept, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	if text != "" && kept == nil {
		return "", errors.New("the CA file has no -----BEGIN CERTIFICATE-----: expected PEM certificates")
	}
	return string(kept), nil
}

// Check logs in, and looks up an image, REPOSITORY[:TAG], if one is named.
func (r *Remotes) Check(ctx context.Context, row *metav1.Remote, image string) *adminv1.CheckRemoteResponse {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	c, err := r.build(row, afresh{r.accountOf(row)})
	if err != nil {
		return &adminv1.CheckRemoteResponse{Problem: err.Error()}
	}
	defer c.transport.CloseIdleConnections()
	out := &adminv1.CheckRemoteResponse{}
	if out.Digest, err = look(ctx, c.Client, image); err != nil {
		out.Problem = explain(row, err)
	}
	if b := c.Budget(); b.Limit > 0 {
		out.PullLimit, out.PullsRemaining, out.PullWindow = b.Limit, b.Remaining, durationpb.New(b.Window)
	}
	return out
}

// afresh keeps to an account's budget and leaves its tokens alone, which say nothing of whether the password is still right.
type afresh struct{ remote.Shared }

func (afresh) Token(context.Context, string, string) (remote.Token, error) {
	return remote.Token{}, nil
}
func (afresh) Offer(context.Context, string, remote.Token) {}

func look(ctx context.Context, c *remote.Client, image string) (digest string, err error) {
	if image == "" {
		return "", c.Ping(ctx)
	}
	repository, ref, byDigest := strings.Cut(image, "@")
	if !byDigest {
		repository, ref, _ = strings.Cut(image, ":")
	}
	d, err := c.HeadManifest(ctx, repository, cmp.Or(ref, "latest"))
	return d.Digest.String(), err
}

// explain adds what to do.
func explain(row *metav1.Remote, err error) string {
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	record, unframed := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case unframed && string(record.RecordHeader[:]) == "HTTP/":
		return fmt.Sprintf("the registry uses plain HTTP: if that is intended, run `pontoon remote update %s --url http://%s`",
			row.GetName(), strings.TrimPrefix(row.GetUrl(), "https://"))
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response within %v", checkTime)
	case unknown:
		return fmt.Sprintf("%v; set its CA with `pontoon remote update %s --ca-file FILE`", err, row.GetName())
	case errors.Is(err, remote.ErrDenied) && row.GetUser() != "":
		return fmt.Sprintf("%v; the credentials of %s are wrong or lack permission: change the password with `pontoon remote update %s --password-file FILE`", err, row.GetUser(), row.GetName())
	case errors.Is(err, remote.ErrDenied):
		return fmt.Sprintf("%v; set credentials with `pontoon remote update %s --user USER --password-file FILE`", err, row.GetName())
	}
	return err.Error()
}

// Problem says why this node cannot use a remote; empty if it can.
func (r *Remotes) Problem(row *metav1.Remote) string {
	if _, err := r.password(row); err != nil {
		return err.Error()
	}
	return ""
}

func (r *Remotes) problems(v *meta.View) (out []string) {
	rows, _ := v.Remotes() // the node's checks tell of a state that fails
	for _, row := range rows {
		if problem := r.Problem(row); problem != "" {
			out = append(out, problem)
		}
	}
	return out
}

// Advice has a sentence for each of the first remotes that an operator should look at.
func (r *Remotes) Advice(v *meta.View) []string {
	out := r.problems(v)
	if more := len(out) - adviceMost; more > 0 {
		out = append(out[:adviceMost], fmt.Sprintf("more remotes need their passwords (%d): see `pontoon remote list`", more))
	}
	return out
}

// Figures are for metrics.
type Figures = struct {
	// Locked counts the remotes whose password this node cannot open.
	Locked int
	// Logins and Refused are this node's, since its start: logins that were answered, and requests that the budget did not allow.
	Logins, Refused uint64
}

// Figures reads this node's state.
func (r *Remotes) Figures() Figures {
	f := Figures{Logins: r.accounts.logins.Load(), Refused: r.accounts.refused.Load()}
	_ = r.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { f.Locked = len(r.problems(v)); return nil }) // as above
	return f
}
