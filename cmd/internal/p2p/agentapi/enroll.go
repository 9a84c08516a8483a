package agentapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/meta"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxNameBytes is the limit of a Kubernetes node name. It also applies to zones.
const maxNameBytes = 253

// requireLogin calls next only if the sender may enroll agents.
func (a *API) requireLogin(next http.Handler) http.Handler {
	if a.cfg.Login == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := a.cfg.Login(r)
		switch kind := meta.KindOf(err); {
		case kind == metav1.Kind_KIND_UNAUTHENTICATED || kind == metav1.Kind_KIND_DENIED:
			writeError(w, r, connect.CodeUnauthenticated, err)
		case err != nil:
			writeError(w, r, connect.CodeUnavailable, errors.New("the login cannot be checked now"))
		case id.Scopes != nil:
			writeError(w, r, connect.CodeUnauthenticated, errors.New("enrollment requires a secret or an ID token, not a registry token"))
		case !slices.Contains(a.cfg.Enroll, id.Subject):
			writeError(w, r, connect.CodePermissionDenied,
				fmt.Errorf("%s may not enroll agents: add it to the setting agents.enroll", id.Subject))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (s swarmService) Enroll(_ context.Context, req *agentv1.EnrollRequest) (*agentv1.EnrollResponse, error) {
	in := req.GetAgent()
	if err := validateAgent(in); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	now := time.Now().Unix()
	agent := &agentv1.Agent{Id: in.GetId(), Name: in.GetName(), Address: in.GetAddress(), Zone: in.GetZone()} // without unknown fields
	credential, err := s.cfg.Signer.Sign(grant.Credential, &agentv1.Grant{Agent: agent, Issued: now})
	return &agentv1.EnrollResponse{Credential: credential, PublicKeys: s.cfg.Signer.Keys(), Now: now}, err
}

func validateAgent(a *agentv1.Agent) error {
	isText := func(s string) bool {
		return len(s) <= maxNameBytes && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
	}
	address, err := netip.ParseAddrPort(a.GetAddress())
	switch ip := address.Addr().Unmap(); {
	case !grant.IsAgentID(a.GetId()):
		return errors.New("the agent's ID is malformed")
	case a.GetName() == "" || !isText(a.GetName()) || !isText(a.GetZone()):
		return fmt.Errorf("the agent needs a name, and its name and zone must be printable and at most %d bytes long", maxNameBytes)
	case err != nil || address.Port() == 0 || ip.Zone() != "" || (!ip.IsGlobalUnicast() && !ip.IsLoopback()):
		return fmt.Errorf("got the address %.60q, expected an IP address and a port that other hosts can reach", a.GetAddress())
	}
	return nil
}
