package admin

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const defaultJoinTokenLifetime = time.Hour

// joinTokenService implements JoinTokenService.
type joinTokenService struct {
	ledger   meta.Ledger
	generate func() (string, error)
}

func (s joinTokenService) CreateJoinToken(
	ctx context.Context, req *adminv1.CreateJoinTokenRequest,
) (*adminv1.CreateJoinTokenResponse, error) {
	if s.generate == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE,
			"a single node accepts no other nodes: configure cluster.join, cluster.secretfile and shared storage first. "+
				"The secret file must contain the present secret, which is by default the file secret in the data directory")
	}
	token, err := s.generate()
	if err != nil {
		return nil, err
	}
	lifetime := defaultJoinTokenLifetime
	if req.GetLifetime() != nil {
		lifetime = req.GetLifetime().AsDuration()
	}
	sum := sha256.Sum256([]byte(token))
	create := &metav1.CreateJoinToken{Sha256: sum[:], Lifetime: int64(lifetime)}
	if _, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_CreateJoinToken{CreateJoinToken: create}}); err != nil {
		return nil, err
	}
	return &adminv1.CreateJoinTokenResponse{Token: token, Id: meta.SecretID(sum), Expires: timestamppb.New(time.Now().Add(lifetime))}, nil
}

func (s joinTokenService) stored(ctx context.Context) (tokens []meta.JoinTokenItem, err error) {
	err = s.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		tokens, err = v.JoinTokens()
		return err
	})
	return tokens, err
}

func (s joinTokenService) ListJoinTokens(ctx context.Context, _ *adminv1.ListJoinTokensRequest) (*adminv1.ListJoinTokensResponse, error) {
	tokens, err := s.stored(ctx)
	out := &adminv1.ListJoinTokensResponse{}
	for _, token := range tokens {
		expires := time.Unix(0, token.GetExpires())
		if time.Now().Before(expires) {
			out.Tokens = append(out.Tokens, &adminv1.JoinToken{
				Id: token.ID, Created: stampTime(token.GetCreated()), CreatedBy: token.GetCreated().GetActor(),
				Expires: timestamppb.New(expires), Used: stampTime(token.GetRedeemed()), UsedBy: token.GetHost(),
			})
		}
	}
	return out, err
}

func (s joinTokenService) RevokeJoinToken(
	ctx context.Context, req *adminv1.RevokeJoinTokenRequest,
) (*adminv1.RevokeJoinTokenResponse, error) {
	tokens, err := s.stored(ctx)
	if err != nil {
		return nil, err
	}
	// A token that was pasted in place of its ID must not enter the Raft log.
	if !slices.ContainsFunc(tokens, func(token meta.JoinTokenItem) bool { return token.ID == req.GetId() }) {
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "no join token has this ID")
	}
	revoke := &metav1.RevokeJoinToken{Id: req.GetId()}
	_, err = propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_RevokeJoinToken{RevokeJoinToken: revoke}})
	return &adminv1.RevokeJoinTokenResponse{}, err
}
