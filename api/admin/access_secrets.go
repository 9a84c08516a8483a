package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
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
	// defaultTokenLifetime applies to a personal access token that is created without a lifetime.
	defaultTokenLifetime = 90 * 24 * time.Hour
	// maxLifetime keeps an expiry time within the range of Unix nanoseconds.
	maxLifetime = 100 * 365 * 24 * time.Hour
)

func checkDuration(field string, d *durationpb.Duration) error {
	if span := d.AsDuration(); span < 0 || span > maxLifetime {
		return invalid(metav1.Noun_NOUN_SECRET, "%s: got %s, expected 0 to 100 years", field, span)
	}
	return nil
}

func checkSubject(subject string) error {
	if redact.Finds(subject) { // a subject is stored and listed
		return invalid(metav1.Noun_NOUN_SECRET, "got a secret, expected the name of a user or robot")
	}
	if err := policy.CheckSubject(subject); err != nil {
		return invalid(metav1.Noun_NOUN_SECRET, "%w", err)
	}
	return nil
}

// expiryAfter returns the time after span from now in Unix nanoseconds, or 0 if span is 0.
func expiryAfter(span time.Duration) int64 {
	if span == 0 {
		return 0
	}
	return time.Now().Add(span).UnixNano()
}

// issueSecret generates a secret and proposes c with the secret's SHA-256 hash.
func (a *accessService) issueSecret(ctx context.Context, c *metav1.IssueSecret, warnings ...string) (*adminv1.IssuedSecret, error) {
	if len(c.GetNewest()) > maxSecretIDLength { // keep a secret that was passed by mistake out of the log
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "newest", "got %d bytes, expected the id that lists show", len(c.GetNewest()))
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, sum := policy.NewSecret(c.GetSubject(), random)
	c.Secret.Sha256 = sum[:]
	command := &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_IssueSecret{IssueSecret: c}}
	if _, err := a.ledger.Propose(ctx, command); err != nil {
		return nil, err
	}
	return &adminv1.IssuedSecret{
		Subject: c.GetSubject(), Id: meta.SecretID(sum), Secret: secret, Expires: timestampOf(c.GetSecret().GetExpires()),
		Warnings: append(a.logins().warnings(), warnings...),
	}, nil
}

func (a *accessService) CreateToken(ctx context.Context, req *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
	subject := policy.KindUser + req.GetUser()
	var source string
	var warnings, granted []string
	err := a.viewBeforeChange(ctx, func(v callerView) error {
		switch {
		case req.GetUser() != "":
		case v.id.Subject == "":
			return invalidField(metav1.Noun_NOUN_SECRET, "user", "is required on the admin socket")
		case !strings.HasPrefix(v.id.Subject, policy.KindUser):
			return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET,
				"%s has no personal tokens: its admin rotates its secret", v.id.Subject)
		default:
			subject = v.id.Subject
		}
		known := accounts{loginMethods: a.logins(), state: v.Access()}
		id := v.simulateLogin(known, subject)
		source, warnings = id.Source, known.unknownUserWarnings(subject)
		granted = v.rules().For(id, nil).Patterns(policy.List) // every role includes list
		return cmp.Or(checkSubject(subject), checkDuration("lifetime", req.GetLifetime()))
	})
	if err != nil {
		return nil, err
	}
	secret := &metav1.Secret{
		Source:      source,
		Description: req.GetDescription(),
		Expires:     expiryAfter(cmp.Or(req.GetLifetime(), durationpb.New(defaultTokenLifetime)).AsDuration()),
	}
	if id, _ := identityOf(ctx); id.TokensUntil != 0 && (secret.Expires == 0 || secret.Expires > id.TokensUntil) {
		secret.Expires = id.TokensUntil
		warnings = append(warnings, fmt.Sprintf(
			"this token expires on %s, like a token from `pontoon login`, because %s does not notify the registry when a user leaves",
			time.Unix(0, id.TokensUntil).UTC().Format(time.RFC3339), id.Source))
	} else if id.TokensUntil == 0 && source != "" && source != policy.SourceLDAP {
		warnings = append(warnings, "this token stays valid if its user leaves "+source+": run `pontoon user disable NAME` then; "+
			"once any upgrade is finalized, the token is suspended after 60 days without a single sign-on")
	}
	switch {
	case len(req.GetRepositories()) > 0:
		secret.Limit = &metav1.Limit{Role: cmp.Or(req.GetRole(), "admin"), Repositories: req.GetRepositories()}
	case req.GetRole() != "":
		secret.Limit = &metav1.Limit{Role: req.GetRole(), Repositories: []string{policy.Everything}}
	}
	// Apply checks this too, but only after the command is in the log and in backups, and any user can send one.
	if err = policy.CheckDescription(secret.GetDescription()); err == nil && secret.GetLimit() != nil {
		err = policy.CheckLimit(secret.GetLimit())
	}
	if err != nil {
		return nil, invalid(metav1.Noun_NOUN_SECRET, "%w", err)
	}
	if only := req.GetRepositories(); len(granted) == 0 || (len(only) > 0 && !newReviewScope(only).overlaps(granted)) {
		warnings = append(warnings,
			"this token has no access now: no rule gives "+subject+" a role on "+cmp.Or(joinFirst(only), "any repository"))
	}
	issued, err := a.issueSecret(ctx, &metav1.IssueSecret{Subject: subject, Secret: secret, Newest: req.Newest}, warnings...)
	return &adminv1.CreateTokenResponse{Issued: issued}, err
}

func (a *accessService) RevokeSecret(ctx context.Context, req *adminv1.RevokeSecretRequest) (*adminv1.RevokeSecretResponse, error) {
	c := &metav1.RevokeSecret{Subject: req.GetSubject(), Id: req.GetId()}
	err := a.viewBeforeChange(ctx, func(v callerView) (err error) {
		switch {
		case len(c.GetId()) > maxSecretIDLength: // keep a secret that was passed by mistake out of the log and of errors
			return invalidField(metav1.Noun_NOUN_SECRET, "id",
				"got %d bytes, expected the id that lists show, and not the secret", len(c.GetId()))
		case c.GetSubject() == "" && c.GetId() != "":
			c.Subject, err = v.subjectOfSecret(c.GetId())
		default:
			c.Subject, err = v.resolveRobot(c.GetSubject())
		}
		if err = cmp.Or(err, checkSubject(c.GetSubject())); err != nil {
			return err
		}
		return v.checkNameCase(a.logins(), c.GetSubject())
	})
	if err != nil {
		return nil, err
	}
	res, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_RevokeSecret{RevokeSecret: c}})
	return &adminv1.RevokeSecretResponse{Subject: c.GetSubject(), Revoked: int32(res.GetCount().GetRows())}, err
}

// maxSecretIDLength is longer than the ID of a secret, and shorter than a secret.
const maxSecretIDLength = 32

// subjectOfSecret returns the subject that has the secret with the given ID, among the subjects that the caller may see.
func (v callerView) subjectOfSecret(id string) (subject string, err error) {
	find := func(s meta.SecretItem) bool {
		if s.ID == id && v.maySeeSecrets(s.Subject) {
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

func (a *accessService) DisableSubject(ctx context.Context, req *adminv1.DisableSubjectRequest) (*adminv1.DisableSubjectResponse, error) {
	subject := req.GetSubject()
	out := &adminv1.DisableSubjectResponse{Warnings: a.logins().warnings()}
	if req.GetEnable() {
		user, err := a.resolveUser(ctx, subject, "enable")
		if err != nil {
			return nil, err
		}
		subject, out.Warnings = user.subject, append(out.Warnings, user.warnings...)
	}
	var managesUser bool
	err := a.viewBeforeChange(ctx, func(v callerView) (err error) {
		if subject, err = v.resolveRobot(subject); err != nil {
			return err
		}
		if err := checkSubject(subject); err != nil {
			return err
		}
		// Apply rejects an unknown robot, and a caller who may not see users.
		managesUser = strings.HasPrefix(subject, policy.KindUser) && v.rights.Allows(policy.Administer, policy.Everything)
		var warnings []string
		switch {
		case managesUser && req.GetEnable():
			warnings, err = a.reviewEnabling(v, subject)
		case req.GetEnable() && v.rules().Robot(subject).GetRetired():
			warnings = []string{subject + " still cannot log in: it is not in the access rules"}
		case !req.GetEnable() && !managesUser:
			warnings, err = a.previewStops(ctx, v, disabling(subject, true))
			if subject == v.id.Subject {
				warnings = append(warnings, selfLockoutWarning)
			}
		}
		out.Warnings = append(out.Warnings, warnings...)
		return err
	})
	if err != nil {
		return nil, err
	}
	if managesUser && !req.GetEnable() {
		disable := &adminv1.OffboardRequest{Subject: subject, Action: adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE}
		res, err := offboardingService{a}.Offboard(ctx, disable)
		return &adminv1.DisableSubjectResponse{Warnings: res.GetWarnings(), EndedTokens: res.GetEndedTokens()}, err
	}
	_, err = propose(ctx, a.ledger, disabling(subject, !req.GetEnable()))
	return out, err
}

// reviewEnabling rejects an unknown user, and warns about a user who still cannot log in.
func (a *accessService) reviewEnabling(v callerView, user string) ([]string, error) {
	known, err := readAccounts(v.Access(), a.logins)
	if err == nil && !known.isDisabled(user) {
		err = cmp.Or(v.checkNameCase(known.loginMethods, user), known.checkKnownUser(user, "enable"))
	}
	return known.unknownUserWarnings(user), err
}

// checkKnownUser rejects an unknown user. verb, unless empty, is the robot command to suggest if a robot has the name.
func (a accounts) checkKnownUser(user, verb string) error {
	if a.isKnown(user) {
		return nil
	}
	caseHint := caseHintAmong(a.knownSubjects(), user)
	beforeFirstLogin := len(a.sources) > 0 && caseHint == "" && verb == "disable" // an external user can be blocked before the first login
	if !a.rules.Names(user) && !beforeFirstLogin {
		hint := cmp.Or(caseHint, "`pontoon user list` shows the names")
		if name := strings.TrimPrefix(user, policy.KindUser); verb != "" && a.rules.Robot(policy.KindRobot+name) != nil {
			hint = "for the robot, run `pontoon robot " + verb + " " + name + "`"
		}
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s %s, and no rule or secret refers to them: %s",
			user, a.unknownUserText(), hint)
	}
	return nil
}
