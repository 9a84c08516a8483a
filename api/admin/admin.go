package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Members tells how the node and its cluster are. It must answer without a
// quorum, and soon: it reads what this node knows.
type Members interface {
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
}

// Trust tells what the nodes show each other and trust. It must answer as Members do.
type Trust interface {
	Trust(ctx context.Context) (*adminv1.GetTrustResponse, error)
}

// Config is what the services stand on. All fields are required, but for Audit, Closed, Doctor, Holds, Lifecycle, Users,
// NoRules, NoDelete and ReadOnly.
type Config struct {
	// Closed says why a node is not open, which then needs no field but Members: the node tells how it and its members are,
	// and refuses every other call with this. Nil: the node is open.
	Closed     func() error
	Ledger     meta.Ledger
	Members    Members
	Membership Membership
	Trust      Trust
	Collector  Collector
	Backups    Backups
	// Doctor is nil where the node examines nothing: the call is answered as unimplemented.
	Doctor Doctor
	// Audit is nil where the node keeps no audit trail: nothing is recorded, and its calls are answered as unimplemented.
	Audit Audit
	// Notifier is nil where the node has no webhooks: their calls are answered as unimplemented.
	Notifier Notifier
	// Adopter is nil where the node adopts nothing: the call is answered as unimplemented.
	Adopter Adopter
	// Stores is nil where the node knows no adopted stores: their calls are answered as unimplemented.
	Stores Stores
	// Remotes is nil where the node knows no other registries: their calls are answered as unimplemented.
	Remotes Remotes
	// Mirrors is nil where the node has none: their calls are answered as unimplemented.
	Mirrors Mirrors
	// Sides is nil where the node has no mirrors.
	Sides Sides
	// Fetcher is nil where the node fetches for no proxy: nobody is told how upstreams are.
	Fetcher Fetcher
	// Signatures is nil where the node verifies none: the calls about verdicts are answered as unimplemented.
	Signatures *Signatures
	// Store opens blobs, for the configurations of images. Nil: descriptions say that it gave none.
	Store anatomy.Open
	// Holds fills in what keeps bytes that no tag needs. Nil: nobody is told.
	Holds func(ctx context.Context, into *adminv1.GetCollectionResponse) error
	// Users answers the names in this node's htpasswd file, sorted. Nil: the node asks for no login.
	Users func() []string
	// Elsewhere may be nil: this node believes no issuer or directory.
	Elsewhere Elsewhere
	// NoRules says why this node could not give out tokens, and what to set: new rules are refused with it. Nil: it can.
	NoRules error
	// NoDelete says that the registry's clients may not delete. Then only the socket and admins of ** remove anything here.
	NoDelete bool
	// ReadOnly is what every change of images is refused with on this node. Nil: they are taken.
	ReadOnly error
	// NoACME says that this node orders no certificates.
	NoACME bool
	// Lifecycle is for trash and retention.
	Lifecycle Lifecycle
	// Applied waits until this node's own state has an index. Nil: there is no feed.
	Applied func(ctx context.Context, index uint64) error
	// Draining is closed when the node begins to end: those who follow the feed are sent to another. May be nil.
	Draining <-chan struct{}
}

// Validate names what is missing.
func (c Config) Validate() error {
	if c.Members == nil {
		return errors.New("admin: Members is required")
	}
	if c.Closed != nil {
		return nil
	}
	if c.Ledger == nil {
		return errors.New("admin: Ledger is required")
	}
	if c.Membership == nil {
		return errors.New("admin: Membership is required")
	}
	if c.Trust == nil {
		return errors.New("admin: Trust is required")
	}
	if c.Collector == nil {
		return errors.New("admin: Collector is required")
	}
	if c.Backups == nil {
		return errors.New("admin: Backups is required")
	}
	return nil
}

const (
	// requestBound is how long a message may be, in bytes: all are small, but for a policy, which may come as JSON.
	requestBound = 1 << 20
	policyBound  = 4 * policy.MaxPolicy
	// requestTime bounds a call; removing a very large repository may take the most of it.
	requestTime = 10 * time.Minute
	// streamTime bounds a call that tells how something long goes.
	streamTime = 24 * time.Hour
)

// New makes the handler of all services. Requests without an identity in their
// context (see ConnContext and Remote) are refused.
func New(c Config) (http.Handler, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.ReadOnly != nil && c.Ledger != nil {
		c.Ledger = readOnly{c.Ledger, c.ReadOnly}
	}
	if c.Ledger != nil {
		c.Ledger = await.Ledger(c.Ledger)
	}
	door, rules := admission{c.Closed, c.Ledger, c.Audit}, newAccess(c)
	opts := []connect.HandlerOption{
		connect.WithInterceptors(door),
		connect.WithReadMaxBytes(requestBound),
	}
	if c.Doctor == nil {
		c.Doctor = adminv1connect.UnimplementedDoctorServiceHandler{}
	}
	var trail adminv1connect.AuditServiceHandler = adminv1connect.UnimplementedAuditServiceHandler{}
	if c.Audit != nil {
		trail = audit{c.Ledger, c.Audit}
	}
	mux, past := http.NewServeMux(), history{c.Ledger, c.NoDelete, c.Lifecycle}
	mux.Handle(adminv1connect.NewAuditServiceHandler(trail, opts...))
	mux.Handle(adminv1connect.NewDoctorServiceHandler(c.Doctor, opts...))
	mux.Handle(adminv1connect.NewStatusServiceHandler(&status{c.Members, c.Ledger, c.Notifier, c.Remotes, c.Fetcher, c.Mirrors, c.ReadOnly}, opts...))
	images := anatomy.NewSource(c.Store)
	mux.Handle(adminv1connect.NewRepositoryServiceHandler(&repositories{past, images, c.ReadOnly}, opts...))
	mux.Handle(adminv1connect.NewBrowseServiceHandler(browse{past, images}, opts...))
	mux.Handle(adminv1connect.NewHistoryServiceHandler(past, opts...))
	mux.Handle(adminv1connect.NewCareServiceHandler(care{past, &scales{busy: map[string]bool{}}, c.ReadOnly}, opts...))
	mux.Handle(adminv1connect.NewRetentionServiceHandler(retainer{past}, opts...))
	mux.Handle(adminv1connect.NewQuotaServiceHandler(quotas{c.Ledger}, opts...))
	mux.Handle(adminv1connect.NewUsageServiceHandler(usage{c.Ledger}, opts...))
	mux.Handle(adminv1connect.NewFeedServiceHandler(newFeed(c, past.rest), opts...))
	mux.Handle(adminv1connect.NewAdoptServiceHandler(newAdopting(c), opts...))
	mux.Handle(adminv1connect.NewProxyServiceHandler(proxies{c.Ledger, c.Fetcher}, opts...))
	mux.Handle(adminv1connect.NewPinServiceHandler(pins{c.Ledger}, opts...))
	mux.Handle(adminv1connect.NewLockServiceHandler(&locks{c.Ledger}, opts...))
	mux.Handle(adminv1connect.NewWebhookServiceHandler(newWebhooks(c), opts...))
	mux.Handle(adminv1connect.NewRemoteServiceHandler(newRemotes(c), opts...))
	mux.Handle(adminv1connect.NewMirrorServiceHandler(newMirrors(c), opts...))
	mux.Handle(adminv1connect.NewVerdictServiceHandler(newVerdicts(c, past), opts...))
	mux.Handle(adminv1connect.NewResumeServiceHandler(resume{c.Ledger, c.Sides}, opts...))
	mux.Handle(adminv1connect.NewCertificateServiceHandler(certificate{c.Ledger, c.NoACME}, opts...))
	mux.Handle(adminv1connect.NewOldStoreServiceHandler(newOldStores(c), opts...))
	mux.Handle(adminv1connect.NewTrustServiceHandler(&trust{c.Trust}, opts...))
	mux.Handle(adminv1connect.NewMemberServiceHandler(&membership{c.Members, c.Membership}, opts...))
	mux.Handle(adminv1connect.NewCollectionServiceHandler(&collection{c.Ledger, c.Collector, c.Holds, cyclePoll, cycleBegin}, opts...))
	mux.Handle(adminv1connect.NewSnapshotServiceHandler(&snapshots{c.Ledger, c.Backups, snapshotPoll}, opts...))
	mux.Handle(adminv1connect.NewAccessServiceHandler(rules, opts...))
	_, large := adminv1connect.NewAccessServiceHandler(rules, append(opts, connect.WithReadMaxBytes(policyBound))...)
	mux.Handle(door.beforeBody(adminv1connect.AccessServiceApplyPolicyProcedure, large))
	_, large = adminv1connect.NewRetentionServiceHandler(retainer{past}, append(opts, connect.WithReadMaxBytes(planBound))...)
	mux.Handle(door.beforeBody(adminv1connect.RetentionServiceApplyRetentionProcedure, large))
	_, large = adminv1connect.NewVerdictServiceHandler(newVerdicts(c, past), append(opts, connect.WithReadMaxBytes(policyBound))...)
	mux.Handle(door.beforeBody(adminv1connect.VerdictServiceSetVerdictPolicyProcedure, large))
	return withVersionHeader(mux), nil
}

type identityKey struct{}

// withIdentity says who asks; ConnContext does it for the socket.
func withIdentity(ctx context.Context, id policy.Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

func identityOf(ctx context.Context) (policy.Identity, bool) {
	id, ok := ctx.Value(identityKey{}).(policy.Identity)
	return id, ok
}

// envelope is who asks, as commands carry it (META-1).
func envelope(ctx context.Context) *metav1.Envelope {
	id, _ := identityOf(ctx)
	from := originOf(ctx)
	return &metav1.Envelope{
		ClientAddress: from.address,
		Host:          meta.ClientText(from.host),
		UserAgent:     meta.ClientText(redact.Text(from.userAgent)),
		Actor:         meta.ActorOf(id),
		RequestId:     cmp.Or(from.requestID, rand.Text()),
	}
}

const (
	pageDefault = 100
	pageBound   = 1000
)

// pageSize checks the page_size of a list.
func pageSize(n int32) (int, error) {
	switch {
	case n == 0:
		return pageDefault, nil
	case n < 0 || n > pageBound:
		return 0, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_CURSOR,
			"page_size: got %d, expected 1 to %d, or 0 for %d", n, pageBound, pageDefault)
	}
	return int(n), nil
}

// invalid refuses a field.
func invalid(noun metav1.Noun, format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, noun, "%s", fmt.Sprintf(format, args...))
}
