package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tokenLifetime is that of a personal token whose user names none.
	tokenLifetime = 90 * 24 * time.Hour
	// maxLifetime keeps an expiry within what Unix nanoseconds can say.
	maxLifetime = 100 * 365 * 24 * time.Hour
)

func checkSpan(field string, d *durationpb.Duration) error {
	if span := d.AsDuration(); span < 0 || span > maxLifetime {
		return invalid(metav1.Noun_NOUN_SECRET, "%s: got %s, expected 0 to 100 years", field, span)
	}
	return nil
}

func checkSubject(subject string) error {
	if redact.Finds(subject) { // it would be stored, and listed
		return invalid(metav1.Noun_NOUN_SECRET, "got a secret, expected the name of a user or robot")
	}
	if err := policy.CheckSubject(subject); err != nil {
		return invalid(metav1.Noun_NOUN_SECRET, "%v", err)
	}
	return nil
}

// endOf is the wall time at which a span from now ends; 0 for none.
func endOf(span time.Duration) int64 {
	if span == 0 {
		return 0
	}
	return time.Now().Add(span).UnixNano()
}

// issue draws a secret, and has the command record its SHA-256.
func (a *access) issue(ctx context.Context, c *metav1.IssueSecret, warnings ...string) (*adminv1.IssuedSecret, error) {
	if len(c.GetNewest()) > idBound { // a secret in its place must not reach the log
		return nil, invalid(metav1.Noun_NOUN_SECRET, "newest: got %d bytes, expected the id that lists show", len(c.GetNewest()))
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, sum := policy.NewSecret(c.GetSubject(), random)
	c.Secret.Sha256 = sum[:]
	if _, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_IssueSecret{IssueSecret: c}}); err != nil {
		return nil, err
	}
	return &adminv1.IssuedSecret{
		Subject: c.GetSubject(), Id: meta.SecretID(sum), Secret: secret, Expires: wallTime(c.GetSecret().GetExpires()),
		Warnings: append(a.users().warnings(), warnings...),
	}, nil
}

func (a *access) CreateToken(ctx context.Context, req *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
	subject := policy.KindUser + req.GetUser()
	var source string
	var warnings, granted []string
	err := a.prepare(ctx, func(v sight) error {
		switch {
		case req.GetUser() != "":
		case v.id.Subject == "":
			return invalid(metav1.Noun_NOUN_SECRET, "user: is required on the admin socket: use --user NAME")
		case !strings.HasPrefix(v.id.Subject, policy.KindUser):
			return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET, "%s has no personal tokens: its admin rotates its secret", v.id.Subject)
		default:
			subject = v.id.Subject
		}
		people := accounts{logins: a.users(), state: v.Access()}
		id := v.supposed(people, subject)
		source, warnings = id.Source, people.strangers(subject)
		granted = v.rules().For(id, nil).Patterns(policy.List) // every role lists
		return cmp.Or(checkSubject(subject), checkSpan("lifetime", req.GetLifetime()))
	})
	if err != nil {
		return nil, err
	}
	secret := &metav1.Secret{Source: source, Description: req.GetDescription(), Expires: endOf(cmp.Or(req.GetLifetime(), durationpb.New(tokenLifetime)).AsDuration())}
	if id, _ := identityOf(ctx); id.TokensUntil != 0 && (secret.Expires == 0 || secret.Expires > id.TokensUntil) {
		secret.Expires = id.TokensUntil
		warnings = append(warnings, fmt.Sprintf("this token expires on %s, like a token from `pontoon login`, because %s does not notify the registry when a user leaves",
			time.Unix(0, id.TokensUntil).UTC().Format(time.RFC3339), id.Source))
	}
	switch {
	case len(req.GetRepositories()) > 0:
		secret.Limit = &metav1.Limit{Role: cmp.Or(req.GetRole(), "admin"), Repositories: req.GetRepositories()}
	case req.GetRole() != "":
		secret.Limit = &metav1.Limit{Role: req.GetRole(), Repositories: []string{policy.Everything}}
	}
	// Apply refuses the same, but by then it is in the log and in backups, and any login can send it.
	if err = policy.CheckDescription(secret.GetDescription()); err == nil && secret.GetLimit() != nil {
		err = policy.CheckLimit(secret.GetLimit())
	}
	if err != nil {
		return nil, invalid(metav1.Noun_NOUN_SECRET, "%v", err)
	}
	if only := req.GetRepositories(); len(granted) == 0 || len(only) > 0 && !windowOf(only).touches(granted) {
		warnings = append(warnings, "this token has no access now: no rule gives "+subject+" a role on "+cmp.Or(some(only), "any repository"))
	}
	issued, err := a.issue(ctx, &metav1.IssueSecret{Subject: subject, Secret: secret, Newest: req.Newest}, warnings...)
	return &adminv1.CreateTokenResponse{Issued: issued}, err
}

func (a *access) RevokeSecret(ctx context.Context, req *adminv1.RevokeSecretRequest) (*adminv1.RevokeSecretResponse, error) {
	c := &metav1.RevokeSecret{Subject: req.GetSubject(), Id: req.GetId()}
	err := a.prepare(ctx, func(v sight) (err error) {
		switch {
		case len(c.GetId()) > idBound: // a secret in its place must reach neither the log nor a message
			return invalid(metav1.Noun_NOUN_SECRET, "id: got %d bytes, expected the id that lists show, and not the secret", len(c.GetId()))
		case c.GetSubject() == "" && c.GetId() != "":
			c.Subject, err = v.ownerOf(c.GetId())
		}
		if err = cmp.Or(err, checkSubject(c.GetSubject())); err != nil {
			return err
		}
		return v.misspelt(a.users(), c.GetSubject())
	})
	if err != nil {
		return nil, err
	}
	res, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_RevokeSecret{RevokeSecret: c}})
	return &adminv1.RevokeSecretResponse{Subject: c.GetSubject(), Revoked: int32(res.GetCount().GetRows())}, err
}

// idBound is more than the length of a secret's id, and less than that of a secret.
const idBound = 32

// ownerOf answers whose secret has an id, among the subjects that the caller sees.
func (v sight) ownerOf(id string) (subject string, err error) {
	find := func(s meta.SecretItem) bool {
		if s.ID == id && v.sees(s.Subject) {
			subject = s.Subject
		}
		return subject == ""
	}
	err = v.Access().AllSecrets(find)
	if err == nil && subject == "" {
		err = meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "secret %q: not found among the secrets that you may see", id)
	}
	return subject, err
}

func (a *access) DisableSubject(ctx context.Context, req *adminv1.DisableSubjectRequest) (*adminv1.DisableSubjectResponse, error) {
	subject := req.GetSubject()
	out := &adminv1.DisableSubjectResponse{Warnings: a.users().warnings()}
	err := a.prepare(ctx, func(v sight) error {
		if req.GetEnable() && v.rules().Robot(subject).GetRetired() {
			out.Warnings = append(out.Warnings, subject+" still cannot log in: it is not in the access rules")
		}
		if !req.GetEnable() && subject == v.id.Subject {
			out.Warnings = append(out.Warnings, "you have locked yourself out: another admin can enable you again, or use the admin socket of a node")
		}
		// Apply refuses an unknown robot, and a caller who may not know of users.
		if err := checkSubject(subject); err != nil || !strings.HasPrefix(subject, policy.KindUser) || !v.rights.Allows(policy.Administer, policy.Everything) {
			return err
		}
		people, err := readAccounts(v.Access(), a.users)
		if err != nil {
			return err
		}
		out.Warnings = append(out.Warnings, people.strangers(subject)...)
		if req.GetEnable() && people.off(subject) {
			return nil
		}
		return cmp.Or(v.misspelt(people.logins, subject), people.foresee(req, out))
	})
	if err != nil {
		return nil, err
	}
	_, err = a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx),
		Kind: &metav1.Command_DisableSubject{DisableSubject: &metav1.DisableSubject{Subject: subject, Disabled: !req.GetEnable()}}})
	return out, err
}

// foresee refuses a user whom nothing knows, and fills in what disabling one ends and what it leaves.
func (a accounts) foresee(req *adminv1.DisableSubjectRequest, out *adminv1.DisableSubjectResponse) error {
	user, verb := req.GetSubject(), "disable"
	if req.GetEnable() {
		verb = "enable"
	}
	known := a.known()
	alike := otherCapitals(known, user)
	early := len(a.sources) > 0 && alike == "" && !req.GetEnable() // somebody may be kept out before their first login
	if !slices.Contains(known, user) && !early {
		hint := cmp.Or(alike, "`pontoon user list` shows the names")
		if name := strings.TrimPrefix(user, policy.KindUser); a.rules.Robot(policy.KindRobot+name) != nil {
			hint = "for the robot, run `pontoon robot " + verb + " " + name + "`"
		}
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s %s, and no rule or secret refers to them: %s", user, a.notHere(), hint)
	}
	if req.GetEnable() {
		return nil
	}
	out.EndedTokens = int32(len(a.live(user)))
	robots := namesOf(a.rules.Policy().GetRobots(), func(r *metav1.Robot) bool {
		return slices.ContainsFunc(a.live(policy.KindRobot+r.GetName()), func(s meta.SecretItem) bool { return s.GetCreated().GetActor() == user })
	})
	if len(robots) > 0 {
		out.Warnings = append(out.Warnings, "robots with valid secrets that "+user+" created (`pontoon robot rotate NAME` revokes them): "+some(robots))
	}
	robots = namesOf(a.rules.Policy().GetRobots(), func(r *metav1.Robot) bool { return slices.Contains(a.trusters(r), user) })
	if len(robots) > 0 {
		out.Warnings = append(out.Warnings, "robots that trust ID tokens that "+user+" configured (see `pontoon access show`): "+some(robots))
	}
	return nil
}
