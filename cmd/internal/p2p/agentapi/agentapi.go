// Package agentapi implements a node's API for agents: redirects with tickets, enrollment, announcements, and the download of
// signed chunks.
//
// # Guarantees
//
//   - A chunk, a peer's address or a pass requires both an enrolled agent's credential and a ticket for that agent and layer.
//   - Any node accepts any request. Nothing is written to the metadata store.
//
// # Non-guarantees
//
//   - The package does not authorize pulls. Call Ticket and Redirect only for a caller who may pull the layer.
//   - A download continues if the caller's permission is revoked, until grant.DownloadLifetime ends.
package agentapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/meta/policy"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1/agentv1connect"
)

const (
	// maxRequestBytes limits the body of a request.
	maxRequestBytes = 64 << 10
	// maxStreams limits the stripes that a node sends at once, and thereby the number of agents that can fall back to it.
	maxStreams = 128
)

// Config configures an API. All fields are required unless noted.
type Config struct {
	Signer *grant.Signer
	// MinSize is the size in bytes from which layers are redirected.
	MinSize int64
	// Login authenticates a request. If it is nil, the registry has no logins and any agent may enroll.
	Login func(*http.Request) (policy.Identity, error)
	// Enroll lists the subjects that may enroll agents, such as robot:agent.
	Enroll []string
	// OpenLayer returns the bytes of a layer from offset to its end. The error wraps blobs.ErrNotFound for a deleted layer.
	OpenLayer func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error)
	// Sent counts the layer bytes that are sent to agents.
	Sent func(bytes int64)
	// Nodes returns the ID of this node and those of the other members, whether or not they are alive.
	Nodes func(context.Context) (self string, others []string)
	// Dial returns the connection to another node. It may be nil if there are none.
	Dial func(node string) (grpc.ClientConnInterface, error)
	Log  *slog.Logger
}

// API is the http.Handler for the paths that start with /pontoon.agent.v1. It is safe for concurrent use.
type API struct {
	cfg      Config
	mux      *http.ServeMux
	trackers *trackers
	// streams holds a token for each stripe that is being sent.
	streams chan struct{}
	corrupt corruptLayers
}

// New returns an API. It starts no goroutines.
func New(cfg Config) *API {
	a := &API{cfg: cfg, mux: http.NewServeMux(), trackers: newTrackers(cfg), streams: make(chan struct{}, maxStreams)}
	_, service := agentv1connect.NewSwarmServiceHandler(swarmService{a},
		connect.WithReadMaxBytes(maxRequestBytes), connect.WithCompressMinBytes(maxRequestBytes))
	a.mux.Handle(agentv1connect.SwarmServiceEnrollProcedure, a.requireLogin(service))
	a.mux.Handle(agentv1connect.SwarmServiceAnnounceProcedure, a.RequireCredential(service))
	path, holders := agentv1connect.NewHolderServiceHandler(holderService{a}, connect.WithReadMaxBytes(maxRenewBytes))
	a.mux.Handle(path, a.RequireCredential(holders))
	a.mux.Handle("GET "+grant.StripePath, a.RequireCredential(http.HandlerFunc(a.serveStripe)))
	return a
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	a.mux.ServeHTTP(w, r)
}

// Ticket returns a ticket that lets one agent download a layer.
func (a *API) Ticket(agentID string, layer grant.Layer) (string, error) {
	return a.sign(grant.Ticket, agentID, layer)
}

func (a *API) sign(kind grant.Kind, agentID string, layer grant.Layer) (string, error) {
	return a.cfg.Signer.Sign(kind, &agentv1.Grant{
		Agent:  &agentv1.Agent{Id: agentID},
		Digest: layer.Digest,
		Size:   layer.Size,
		Issued: time.Now().Unix(),
	})
}

// Redirect returns the URL at which the sender of a blob request gets the layer from its agent, or "" if the node must serve
// the layer itself. That includes ranges: a container runtime requests one after a transfer from its agent has failed.
func (a *API) Redirect(r *http.Request, digest string, size int64) string {
	id, local, ok := grant.ParseRedirectHeader(r.Header.Get(grant.RedirectHeader))
	ranges := r.Header.Get("Range")
	partial := ranges != "" && ranges != "bytes=0-"
	if !ok || size < max(a.cfg.MinSize, 1) || partial || a.corrupt.has(digest) {
		return ""
	}
	ticket, err := a.Ticket(id, grant.Layer{Digest: digest, Size: size})
	if err != nil {
		a.cfg.Log.ErrorContext(r.Context(), "cannot redirect a layer to an agent", "error", err)
		return ""
	}
	return (&url.URL{Scheme: "http", Host: local.String(), Path: grant.LayerPath, RawQuery: grant.TicketParameter + "=" + ticket}).String()
}

type agentKey struct{}

// RequireCredential calls next only for requests of enrolled agents. Caller returns the agent.
func (a *API) RequireCredential(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g, err := a.cfg.Signer.Keys().Verify(grant.Credential, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), time.Now())
		if err != nil {
			writeError(w, r, connect.CodeUnauthenticated, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), agentKey{}, g.GetAgent())))
	})
}

// Caller returns the agent that sent a request, in a handler behind RequireCredential.
func Caller(ctx context.Context) *agentv1.Agent {
	agent, _ := ctx.Value(agentKey{}).(*agentv1.Agent)
	return agent
}

// authorizeDownload returns the layer of a ticket that was issued for the caller.
func (a *API) authorizeDownload(ctx context.Context, ticket string) (grant.Layer, error) {
	g, err := a.cfg.Signer.Keys().VerifyDownload(ticket, time.Now())
	if err != nil {
		return grant.Layer{}, err
	}
	if g.GetAgent().GetId() != Caller(ctx).GetId() {
		return grant.Layer{}, errors.New("the ticket is for another agent")
	}
	return grant.Layer{Digest: g.GetDigest(), Size: g.GetSize()}, nil
}

var errorWriter = connect.NewErrorWriter()

func writeError(w http.ResponseWriter, r *http.Request, code connect.Code, err error) {
	_ = errorWriter.Write(w, r, connect.NewError(code, err)) // fails only if the client has disconnected
}

// swarmService implements agentv1connect.SwarmServiceHandler.
type swarmService struct{ *API }

func (s swarmService) Announce(ctx context.Context, req *agentv1.AnnounceRequest) (*agentv1.AnnounceResponse, error) {
	layer, err := s.authorizeDownload(ctx, req.GetTicket())
	if err != nil {
		if held, ok := s.authorizeHolder(ctx, req); ok {
			return &agentv1.AnnounceResponse{}, s.addHolder(ctx, held)
		}
		return nil, connect.NewError(connect.CodePermissionDenied, err)
	}
	if n := len(req.GetProgress().GetStripes()); n != grant.Stripes {
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("got %d stripes, expected %d", n, grant.Stripes))
	}
	res, err := s.trackers.track(ctx, &agentv1.TrackRequest{
		Agent:    Caller(ctx),
		Digest:   layer.Digest,
		Size:     layer.Size,
		Progress: req.GetProgress(),
	})
	if err != nil {
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	if len(res.GetAssignments()) > 0 {
		res.Pass, err = s.sign(grant.Pass, Caller(ctx).GetId(), layer)
	}
	return res, err
}
