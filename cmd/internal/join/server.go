package join

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	maxRequestBytes  = 4 << 10
	maxResponseBytes = 64 << 20
	minClaimBytes    = 16
	// redeemTimeout leaves time to send an error before the transport closes the connection.
	redeemTimeout = 15 * time.Second
)

// Host identifies a joining host.
type Host struct {
	// Name appears in the audit log.
	Name string `json:"name"`
	// Claim is a random value that the host saves before its first attempt. A retry needs the same value.
	Claim string `json:"claim"`
}

type request struct {
	Token string `json:"token"`
	Host  Host   `json:"host"`
}

type response struct {
	Config *config.Bundle `json:"config,omitempty"`
	Error  string         `json:"error,omitempty"`
	// Denied is true if a retry with this token cannot succeed.
	Denied bool `json:"denied,omitempty"`
}

// Server redeems join tokens. It implements transport.JoinHandler. All fields are required.
type Server struct {
	Ledger meta.Ledger
	Trust  *trust.Trust
	// Share returns the configuration for a joining host.
	Share func() (*config.Bundle, error)
	Log   *slog.Logger
}

// Certificate implements transport.JoinHandler.
func (s *Server) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	return s.Trust.JoinCertificate(hello)
}

// Serve implements transport.JoinHandler.
func (s *Server) Serve(ctx context.Context, conn net.Conn) {
	remote := conn.RemoteAddr().String()
	var req request
	if err := json.NewDecoder(io.LimitReader(conn, maxRequestBytes)).Decode(&req); err != nil {
		s.Log.Warn("rejected a malformed join request", "remote", remote, "error", err)
		return
	}
	shared, err := s.redeem(ctx, req, remote)
	res := response{Config: shared}
	if err != nil {
		s.Log.Warn("rejected a join request", "remote", remote, "error", err)
		res = response{Error: err.Error(), Denied: meta.KindOf(err) == metav1.Kind_KIND_DENIED}
	}
	if err := json.NewEncoder(conn).Encode(res); err != nil {
		s.Log.Warn("could not respond to a join request", "remote", remote, "error", err)
	}
}

func (s *Server) redeem(ctx context.Context, req request, remote string) (*config.Bundle, error) {
	token, err := ParseToken(req.Token)
	switch {
	case err != nil:
		return nil, err
	case len(req.Host.Claim) < minClaimBytes:
		return nil, errors.New("the claim of the host is too short")
	}
	ctx, cancel := context.WithTimeout(ctx, redeemTimeout)
	defer cancel()
	sum, claim := sha256.Sum256([]byte(token.Encode())), sha256.Sum256([]byte(req.Host.Claim))
	redeem := &metav1.RedeemJoinToken{Sha256: sum[:], Claim: claim[:], Host: req.Host.Name}
	check := func(v *meta.View) error { return v.CheckJoinToken(redeem, time.Now().UnixNano()) }
	if err := s.Ledger.View(ctx, meta.Read{}, check); err != nil {
		return nil, err
	}
	shared, err := s.Share()
	if err != nil {
		return nil, fmt.Errorf("the node cannot read its own configuration: %w", err)
	}
	if !token.isFor(shared.ClusterSecrets()) { // not those of s.Trust, because the file may be newer
		return nil, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET,
			"a cluster secret was added or removed after the join token was created")
	}
	_, err = s.Ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:join", Method: "system"}, ClientAddress: remote},
		Kind:     &metav1.Command_RedeemJoinToken{RedeemJoinToken: redeem},
	})
	if err != nil {
		return nil, err
	}
	return shared, nil
}
