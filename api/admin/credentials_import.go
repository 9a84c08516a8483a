package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	maxCredentials       = 50_000
	maxCredentialBytes   = 32 << 20
	maxCLISecretLifetime = 366 * 24 * time.Hour
	// A command ends after this many changes or bytes, so that it delays no push.
	credentialsPerCommand     = 200
	credentialBytesPerCommand = 256 << 10
)

// credentialImport is the state of one call of ImportCredentials.
type credentialImport struct {
	userService
	req *adminv1.ImportCredentialsRequest
	out *adminv1.ImportCredentialsResponse
	// newGroups is set by plan. It has the accounts whose groups have changed in the source.
	newGroups []*metav1.NoteAccount
	// groupsIssued is set by convert. It has the time at which the provider reported the groups of each subject.
	groupsIssued map[string]time.Time
}

func (s credentialService) ImportCredentials(
	ctx context.Context, req *adminv1.ImportCredentialsRequest,
) (*adminv1.ImportCredentialsResponse, error) {
	req.Source, req.RobotPrefix = cmp.Or(req.GetSource(), "harbor"), cmp.Or(req.RobotPrefix, new("robot$"))
	req.CliSecretLifetime = cmp.Or(req.GetCliSecretLifetime(), durationpb.New(defaultTokenLifetime))
	if err := cmp.Or(checkImportOptions(req), checkCredentialNames(req.GetCredentials())); err != nil {
		return nil, err
	}
	job := credentialImport{userService: s.users, req: req, out: &adminv1.ImportCredentialsResponse{}, groupsIssued: map[string]time.Time{}}
	changes, placeholders, err := job.convert(ctx)
	if err != nil {
		return nil, err
	}
	err = job.view(ctx, func(v callerView) (err error) {
		if changes, err = job.plan(ctx, v, changes); err != nil {
			return err
		}
		placeholders, err = job.planPlaceholders(v.Access(), placeholders, changes)
		return err
	})
	if err != nil || req.GetDryRun() {
		return job.out, err
	}
	if err := job.commit(ctx, changes); err != nil {
		return nil, err
	}
	return job.out, proposeInBatches(ctx, job.ledger, placeholders, addingPlaceholders)
}

// planPlaceholders returns the placeholders that can be added, and warns about the users who get no account for their subject.
func (j credentialImport) planPlaceholders(
	access meta.Access, all []*metav1.NoteAccount, changes []*metav1.CredentialChange,
) (accepted []*metav1.NoteAccount, _ error) {
	imported := map[string]bool{}
	for _, change := range changes {
		imported[change.GetAccount().GetId()] = true
	}
	var rejected []string
	for _, note := range all {
		switch holder, err := access.Holder(note.GetAccount()); {
		case err != nil:
			return nil, err
		case access.AcceptsPlaceholder(note):
			accepted = append(accepted, note)
		case holder == "" && !imported[note.GetAccount().GetId()]:
			rejected = append(rejected, note.GetSubject())
		}
	}
	reason := "they are invalid, in use or were deleted. Remove their roles, or check who logs in with them"
	if access.Identities() != nil {
		reason = "the upgrade is not finalized. Finalize it, and import again"
	}
	j.warn("these names are not tied to their OIDC subjects and can give their roles to another person, because "+reason, rejected)
	return accepted, nil
}

func addingPlaceholders(notes ...*metav1.NoteAccount) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_ImportCredentials{ImportCredentials: &metav1.ImportCredentials{Placeholders: notes}}}
}

func checkImportOptions(req *adminv1.ImportCredentialsRequest) error {
	const noun = metav1.Noun_NOUN_SECRET
	switch lifetime, n := req.GetCliSecretLifetime().AsDuration(), len(req.GetCredentials()); {
	case policy.CheckDescription(req.GetSource()) != nil:
		return invalidField(noun, "source", "expected one line of at most 255 bytes")
	case policy.CheckDescription(req.GetRobotPrefix()) != nil || strings.Contains(req.GetRobotPrefix(), ":"):
		return invalidField(noun, "robot_prefix", "expected one line of at most 255 bytes, without colons")
	case lifetime <= 0 || lifetime > maxCLISecretLifetime:
		return invalidField(noun, "cli_secret_lifetime", "got %v, expected more than 0 and at most 366 days", lifetime)
	case n == 0 || n > maxCredentials:
		return invalidField(noun, "credentials", "got %d, expected 1 to %d", n, maxCredentials)
	}
	return nil
}

// credentialLabel identifies a credential within its source.
func credentialLabel(kind, name string) string { return fmt.Sprintf("%s %.255q", kind, name) }

func checkCredentialNames(all []*adminv1.HarborCredential) error {
	seen := map[string]bool{}
	for _, c := range all {
		if !slices.Contains([]string{meta.CredentialPassword, meta.CredentialRobot, meta.CredentialCLISecret}, c.GetKind()) {
			return invalidField(metav1.Noun_NOUN_SECRET, "kind", "expected password, robot or cli-secret")
		}
		label := credentialLabel(c.GetKind(), c.GetName())
		if seen[label] {
			return invalidField(metav1.Noun_NOUN_SECRET, "credentials", "the %s is listed twice", label)
		}
		seen[label] = true
	}
	return nil
}

// convert returns the changes that the request asks for. It removes an imported credential that has become unusable, because its
// secret may have changed. oidcUsers also has the users whose secrets are skipped.
func (j credentialImport) convert(ctx context.Context) (changes []*metav1.CredentialChange, oidcUsers []*metav1.NoteAccount, err error) {
	missing, idle := map[string]*metav1.Credential{}, map[string]*metav1.CredentialChange{}
	err = j.view(ctx, func(v callerView) error {
		for _, from := range j.req.GetCredentials() {
			idle[credentialLabel(from.GetKind(), from.GetName())] = j.expireIfIdle(v.Access(), from)
		}
		return v.Access().EachCredential(func(c *metav1.Credential) {
			if name := c.GetName(); name.GetSource() == j.req.GetSource() {
				missing[credentialLabel(name.GetKind(), name.GetName())] = c
			}
		})
	})
	if err != nil {
		return nil, nil, err
	}
	var unchecked, expired []string
	for _, from := range j.req.GetCredentials() {
		label := credentialLabel(from.GetKind(), from.GetName())
		old := missing[label]
		if from.GetKind() == meta.CredentialCLISecret && from.GetSecret() == "" && old != nil && old.GetSourceId() == from.GetId() {
			delete(missing, label)
			if idle[label] != nil {
				changes, expired = append(changes, idle[label]), append(expired, old.GetSubject())
				continue
			}
			if !old.GetRemoved() && old.GetExpires() > time.Now().UnixNano() {
				unchecked = append(unchecked, old.GetSubject())
			}
			j.out.Unchanged++
			continue
		}
		change, err := j.local.ConvertCredential(ctx, j.req, from, old)
		if account := change.GetAccount(); account != nil && old == nil {
			id := &metav1.Account{Source: account.GetSource(), Id: account.GetId()}
			oidcUsers = append(oidcUsers, &metav1.NoteAccount{Subject: change.GetCredential().GetSubject(), Account: id})
		}
		switch err := cmp.Or(ctx.Err(), err); {
		case err == nil:
			delete(missing, label)
			changes = append(changes, change)
			j.groupsIssued[change.GetCredential().GetSubject()] = from.GetGroupsIssued().AsTime()
		case meta.KindOf(err) == metav1.Kind_KIND_INVALID:
			j.report(from.GetKind(), from.GetName(),
				meta.CredentialPlan{Subject: from.GetSubject(), Outcome: meta.CredentialSkipped, Detail: err.Error()})
		default:
			return nil, nil, err
		}
	}
	j.warn("the CLI secrets of these users were skipped, or need Harbor's key file. "+
		"Those of an earlier import stay valid even if Harbor has replaced them", unchecked)
	j.warn("the imported CLI secrets of these users expire now, because the users are idle in both registries and may have left", expired)
	var removals []*metav1.CredentialChange
	for _, label := range slices.Sorted(maps.Keys(missing)) {
		if old := missing[label]; !old.GetRemoved() {
			removals = append(removals, &metav1.CredentialChange{Remove: true, Credential: &metav1.Credential{Name: old.GetName()}})
		}
	}
	return append(removals, changes...), oidcUsers, nil
}

// expireIfIdle returns the change that ends the imported CLI secret of an idle user, or nil if there is none to end. Unlike a
// revocation, a later import can undo an expiry.
func (j credentialImport) expireIfIdle(access meta.Access, from *adminv1.HarborCredential) *metav1.CredentialChange {
	if from.GetIdleSince() == nil {
		return nil
	}
	old := access.CredentialNamed(&metav1.CredentialName{Source: j.req.GetSource(), Kind: from.GetKind(), Name: from.GetName()})
	secret, account, now := access.CredentialSecret(old), access.Account(old.GetSubject()), time.Now().UnixNano()
	if secret.Secret == nil || secret.Ended(now) || time.Unix(0, secret.GetLastUsed()).After(from.GetIdleSince().AsTime()) {
		return nil
	}
	row := proto.CloneOf(old)
	row.Expires = now
	change := &metav1.CredentialChange{Credential: row, Account: account}
	if meta.CheckCredential(change) != nil { // an admin has detached the account from its OIDC subject
		return nil
	}
	return change
}

func (j credentialImport) report(kind, name string, p meta.CredentialPlan) {
	if p.Outcome == meta.CredentialUnchanged {
		j.out.Unchanged++
		return
	}
	outcome := &adminv1.CredentialOutcome{Kind: kind, Name: name, Subject: p.Subject, Outcome: p.Outcome, Detail: p.Detail}
	j.out.Outcomes = append(j.out.Outcomes, outcome)
}

func (j credentialImport) warn(text string, names []string) {
	if len(names) > 0 {
		j.out.Warnings = append(j.out.Warnings, text+": "+joinFirst(names))
	}
}

func (j credentialImport) command(ctx context.Context, changes ...*metav1.CredentialChange) *metav1.Command {
	batch := &metav1.ImportCredentials{Changes: changes, AllowOlder: j.req.GetAllowOlder()}
	return &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_ImportCredentials{ImportCredentials: batch}}
}

// plan reports the outcomes of the changes, and returns the changes that have an effect.
func (j *credentialImport) plan(ctx context.Context, v callerView, all []*metav1.CredentialChange) ([]*metav1.CredentialChange, error) {
	var effective []*metav1.CredentialChange
	var newUsers, admins, unverified []string
	var expiries []int64
	draft := v.Draft()
	for _, change := range all {
		name, p := change.GetCredential().GetName(), draft.View().Access().PlanCredential(change, j.req.GetAllowOlder())
		if p.Outcome == meta.CredentialOutdated {
			err := fmt.Errorf("nothing was imported, because an earlier import had a newer state of the %s or found it deleted: "+
				"use a current dump, give another Harbor its own source, or allow an older dump",
				credentialLabel(name.GetKind(), name.GetName()))
			return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET, "%w", field.See(err, "allow_older"))
		}
		reported := p
		inEffect := slices.Contains([]string{meta.CredentialImported, meta.CredentialUpdated, meta.CredentialUnchanged}, p.Outcome)
		account := v.Access().Account(p.Subject)
		if account == nil || account.GetPlaceholder() {
			account = change.GetAccount()
		}
		if given := change.GetAccount(); given != nil && inEffect && change.GetCredential().GetExpires() > time.Now().UnixNano() {
			expiries = append(expiries, change.GetCredential().GetExpires())
			unverified = append(unverified, p.Subject)
			if updated := withNewerGroups(account, given, j.groupsIssued[p.Subject]); updated != nil {
				note := &metav1.NoteAccount{Subject: p.Subject, Account: updated, Seen: account.GetChanged().GetIndex()}
				j.newGroups, account = append(j.newGroups, note), updated
				if !p.Writes() {
					reported.Outcome = meta.CredentialUpdated
				}
				reported.Detail = strings.TrimPrefix(p.Detail+"; the groups have changed", "; ")
			}
		}
		j.report(name.GetKind(), name.GetName(), reported)
		if !p.Writes() {
			continue
		}
		if _, err := draft.Apply(j.command(ctx, change)); err != nil {
			return nil, fmt.Errorf("import the %s: %w", credentialLabel(name.GetKind(), name.GetName()), err)
		}
		effective = append(effective, change)
		id := policy.Identity{Subject: p.Subject, Groups: account.GetGroups()}
		if p.Outcome == meta.CredentialImported && v.rules().For(id, nil).Allows(policy.Administer, policy.Everything) {
			admins = append(admins, p.Subject)
		}
		if p.Outcome == meta.CredentialImported && name.GetKind() == meta.CredentialPassword {
			newUsers = append(newUsers, p.Subject)
		}
	}
	if len(expiries) > 0 {
		first := time.Unix(0, slices.Min(expiries)).UTC().Format(time.RFC3339)
		j.out.Warnings = append(j.out.Warnings, "unlike in Harbor, CLI secrets expire, the first at "+first+
			": give their clients robot accounts or new tokens before then")
	}
	if len(newUsers) > 0 {
		j.out.Warnings = append(j.out.Warnings, v.localRuleWarnings()...)
	}
	j.warn("unlike in Harbor, these CLI secrets work even if their users have left the OIDC provider, which the dump does not show, "+
		"so run `pontoon user disable NAME` for each user who has left", unverified)
	j.warn("access rules make these accounts admins of the whole registry, so check that they are the same in Harbor", admins)
	j.warn("these users must enroll a second factor, and then use personal tokens instead of their passwords",
		slices.DeleteFunc(newUsers, func(subject string) bool { return !j.local.RequiresTOTP(v.Access(), subject) }))
	return effective, nil
}

// withNewerGroups returns the account with the source's groups, which the provider reported at the time issued, or nil if the stored
// account must not change. It only removes groups from those of a login, because a later login with equal groups leaves no record.
func withNewerGroups(stored, given *metav1.Account, issued time.Time) *metav1.Account {
	changed := stored.GetChanged()
	byLogin := strings.HasPrefix(changed.GetActor(), policy.KindUser)
	laterLogin := byLogin && issued.Before(time.Unix(0, changed.GetWallTime()))
	sameUser := stored.GetSource() == given.GetSource() && stored.GetId() == given.GetId()
	if !sameUser || laterLogin || stored.GetAbsent() {
		return nil
	}
	updated := proto.CloneOf(given)
	if byLogin {
		updated.Groups = slices.DeleteFunc(updated.GetGroups(), func(g string) bool { return !slices.Contains(stored.GetGroups(), g) })
	}
	if slices.Equal(stored.GetGroups(), updated.GetGroups()) {
		return nil
	}
	return updated
}

func (j credentialImport) commit(ctx context.Context, changes []*metav1.CredentialChange) error {
	for _, note := range j.newGroups {
		if _, err := propose(ctx, j.ledger, &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: note}}); err != nil {
			return fmt.Errorf("the groups of %s were not updated, and the import can be repeated: %w", note.GetSubject(), err)
		}
	}
	var start, size, applied int
	for i, change := range changes {
		size += proto.Size(change)
		batch := changes[start : i+1]
		if len(batch) < credentialsPerCommand && size < credentialBytesPerCommand && i < len(changes)-1 {
			continue
		}
		res, err := j.ledger.Propose(ctx, j.command(ctx, batch...))
		if err != nil {
			return fmt.Errorf("%d of %d changes were made, and the import can be repeated: %w", applied, len(changes), err)
		}
		applied += int(res.GetCount().GetRows())
		start, size = i+1, 0
	}
	if applied < len(changes) {
		j.out.Warnings = append(j.out.Warnings, fmt.Sprintf(
			"%d of the listed changes were not made, because their accounts changed meanwhile: import again", len(changes)-applied))
	}
	return nil
}
