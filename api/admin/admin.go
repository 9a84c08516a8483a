package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Members reports the status of the node and its cluster. It must respond quickly and without a quorum, from local
// knowledge.
type Members interface {
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
}

// Trust reports the certificates that the nodes present and trust. Like Members, it must respond quickly and without a
// quorum.
type Trust interface {
	Trust(ctx context.Context) (*adminv1.GetTrustResponse, error)
}

// Config holds the dependencies of the services. Members is always required. Ledger, Membership, Trust, Collector and
// Backups are required unless Closed is set. All other fields are optional.
type Config struct {
	// Closed is set for a node that is not ready to serve, and returns the reason. Such a node reports its status and
	// members, and fails every other call with that error.
	Closed     func() error
	Ledger     meta.Ledger
	Members    Members
	Membership Membership
	Trust      Trust
	Collector  Collector
	Backups    Backups
	// NewJoinToken generates a join token. It is nil if the node accepts no other nodes.
	NewJoinToken func() (string, error)
	// Storage reports the state of the replica. It may be nil.
	Storage Storage
	// Scrub reports the state of the scrub. It may be nil.
	Scrub Scrub
	// Protection verifies the backups and stores. It may be nil.
	Protection Protection
	// Regions gives access to the regional stores. It may be nil.
	Regions Regions
	// Inventory lists the stores before a copy is released. If nil, only the records of copies are checked.
	Inventory Inventory
	// Doctor diagnoses the cluster. If nil, DoctorService is unimplemented.
	Doctor Doctor
	// Audit is the audit log. If nil, nothing is recorded and AuditService is unimplemented.
	Audit Audit
	// Anomalies detects unusual pulls. If nil, detection is reported as disabled and rules cannot be tested.
	Anomalies Anomalies
	// Packages finds packages in images. If nil, PackageService is unimplemented.
	Packages Packages
	// PackageAliases lets the vulnerability search find packages by their source packages. It may be nil.
	PackageAliases PackageAliases
	// Denials holds the recent denials of each user. If nil, DenialService lists none.
	Denials Denials
	// Notifier delivers webhooks. If nil, WebhookService is unimplemented.
	Notifier Notifier
	// Adopter imports another registry's store in place. If nil, AdoptService is unimplemented.
	Adopter Adopter
	// Stores manages the stores that were imported in place. If nil, OldStoreService is unimplemented.
	Stores Stores
	// Remotes connects to other registries. If nil, RemoteService is unimplemented.
	Remotes Remotes
	// Fingerprint returns a keyed hash of a secret. If nil, ObjectService does not support remotes and webhooks.
	Fingerprint func(purpose string, secret []byte) string
	// Mirrors runs the mirrors. If nil, MirrorService is unimplemented.
	Mirrors Mirrors
	// Sides compares paused mirrors with their remotes. It is nil if the node has no mirrors.
	Sides Sides
	// Fetcher serves pull-through caches. If nil, the health of upstream registries is not reported.
	Fetcher Fetcher
	// Images completes images in pull-through caches. If nil, a promotion copies only cached content.
	Images ImageFetcher
	// Pusher writes the cosign tags that promotions and restores merge. It needs Store. If nil, they merge none.
	Pusher *push.Pusher
	// Agents is nil if agents are disabled. Preheaters lists the subjects that may preheat, in addition to the admins of **.
	Agents     Agents
	Preheaters []string
	// Signatures verifies signatures. If nil, VerdictService is unimplemented.
	Signatures *Signatures
	// Store opens blobs, to read image configurations. If nil, image descriptions report that the configuration is
	// unavailable.
	Store anatomy.Open
	// Holds adds to a response what keeps untagged content from being deleted. If nil, this is not reported.
	Holds func(ctx context.Context, into *adminv1.GetCollectionResponse) error
	// Users returns the names of the local users and of this node's htpasswd file, sorted. Nil means that the node requires no login.
	Users func() []string
	// HasUser reports whether Users contains a name, without reading all users. It may be nil.
	HasUser func(name string) bool
	// HtpasswdUsers returns the Users that are not local users, so that a page need not read all users. It may be nil.
	HtpasswdUsers func() []string
	// CurrentUsers is used by the upgrade check. It may be nil.
	CurrentUsers meta.CurrentUsers
	// LocalUsers is nil if the node has no logins of its own.
	LocalUsers LocalUsers
	// LocalLoginsDisabled is auth.local.disabled.
	LocalLoginsDisabled bool
	// Identities is nil if the node has no logins of its own.
	Identities Identities
	// Elsewhere describes the external identity providers. Nil means that there are none.
	Elsewhere Elsewhere
	// Providers looks up users and groups at those providers. If nil, ProviderService is unimplemented.
	Providers adminv1connect.ProviderServiceHandler
	// NoRules, if set, explains why this node cannot issue registry tokens and what to configure. New access rules are
	// rejected with this error.
	NoRules error
	// NoDelete means that registry clients may not delete. Only the admin socket and admins of ** can then delete through
	// this API.
	NoDelete bool
	// HasTokenServer means that an external token server authorizes registry clients.
	HasTokenServer bool
	// ReadOnly, if set, is the error with which this node rejects every change to images.
	ReadOnly error
	// ProjectCreators lists the principals that may create projects in addition to the admins of **.
	ProjectCreators []string
	// NoACME means that this node does not request certificates by ACME.
	NoACME bool
	// Memory is the node's memory budget for requests. By default there is no limit.
	Memory budget.Budget
	// Lifecycle holds the dependencies of the trash and of retention.
	Lifecycle Lifecycle
	// Applied waits until this node has applied a log index. If nil, FeedService is unimplemented.
	Applied func(ctx context.Context, index uint64) error
	// Draining is closed when the node starts to shut down. Readers of the event stream are then told to use another
	// node.
	Draining <-chan struct{}
}

// Validate returns an error if a required field is missing.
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
	// maxRequestBytes limits the size of a request. Only policies, which may be sent as JSON, and retention plans are
	// larger.
	maxRequestBytes = 1 << 20
	maxPolicyBytes  = 4 * policy.MaxPolicy
	// requestTimeout limits a unary call. Deleting a very large repository can take most of it.
	requestTimeout = 10 * time.Minute
	// streamTimeout limits a streaming call, which reports the progress of a long operation.
	streamTimeout = 24 * time.Hour
	// storeTimeout limits a call that reads a whole store at a limited rate.
	storeTimeout = 30 * 24 * time.Hour
)

// New returns the handler for all services. It rejects requests that have no identity in their context; see ConnContext,
// Remote and Visit.
func New(c Config) (http.Handler, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.ReadOnly != nil && c.Ledger != nil {
		c.Ledger = readOnlyLedger{c.Ledger, c.ReadOnly}
	}
	if c.Ledger != nil {
		c.Ledger = await.Ledger(consoleLedger{c.Ledger, newObjectService(c)})
	}
	mux, guard := http.NewServeMux(), interceptor{c.Closed, c.Ledger, c.Audit, c.ProjectCreators}
	for _, newHandler := range newServices(c) {
		path, handler := newHandler(connect.WithInterceptors(guard), connect.WithReadMaxBytes(maxRequestBytes))
		mux.Handle(path, withMemoryBudget(c.Memory, maxRequestBytes, handler))
		for procedure, m := range methods {
			if m.maxBytes > 0 && strings.HasPrefix(procedure, path) {
				_, large := newHandler(connect.WithInterceptors(guard), connect.WithReadMaxBytes(m.maxBytes))
				mux.Handle(guard.authorizeBeforeDecoding(procedure, withMemoryBudget(c.Memory, m.maxBytes, large)))
			}
		}
	}
	return withVersionHeader(mux), nil
}

type identityKey struct{}

// withIdentity returns a context that carries the caller's identity.
func withIdentity(ctx context.Context, id policy.Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

func identityOf(ctx context.Context) (policy.Identity, bool) {
	id, ok := ctx.Value(identityKey{}).(policy.Identity)
	return id, ok
}

// envelope returns the envelope that identifies the caller in a command. Apply has no other way to learn who the caller
// is (META-1).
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
	defaultPageSize = 100
	maxPageSize     = 1000
)

// pageSize validates the page_size field of a request and applies the default.
func pageSize(n int32) (int, error) {
	switch {
	case n == 0:
		return defaultPageSize, nil
	case n < 0 || n > maxPageSize:
		return 0, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_CURSOR,
			"page_size: got %d, expected 1 to %d, or 0 for %d", n, maxPageSize, defaultPageSize)
	}
	return int(n), nil
}

// invalid returns a KIND_INVALID error.
func invalid(noun metav1.Noun, format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, noun, format, args...)
}

// invalidField returns a KIND_INVALID error for a field of a request, with the message "NAME: PROBLEM".
func invalidField(noun metav1.Noun, name, format string, args ...any) error {
	return invalid(noun, "%w", field.Errorf(name, format, args...))
}
