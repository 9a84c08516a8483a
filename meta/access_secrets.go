package meta

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A generated secret that was revoked or has expired keeps its row until the subject reaches MaxSecrets, so that a client
// that presents it gets a specific error. The row of an htpasswd line is deleted on revocation. If the line is recorded
// again, it gets a new log index, so tokens issued earlier stay invalid.

const (
	// MaxSecrets limits the generated secrets of one subject.
	MaxSecrets = 100
	// maxPasswordLines limits the htpasswd lines of one user (each node may have a different one) and the nodes of one
	// line.
	maxPasswordLines = 64
)

// SecretID returns the public ID of the secret with the given SHA-256. The ID reveals nothing about the secret.
func SecretID(sum [sha256.Size]byte) string { return hex.EncodeToString(sum[:8]) }

// SecretItem is a secret with its subject and ID.
type SecretItem struct {
	Subject, ID string
	*metav1.Secret
}

// Password reports whether the secret represents a line of an htpasswd file.
func (s SecretItem) Password() bool { return len(s.GetSha256()) == 0 }

// Ended reports whether the secret is revoked, or expired at the given time in Unix nanoseconds.
func (s SecretItem) Ended(at int64) bool {
	return s.GetRevoked() != nil || (s.GetExpires() != 0 && at >= s.GetExpires())
}

func secretKey(k []byte, subject, id string) []byte {
	return addName(nameKey(k, rangeSecret, subject), id)
}

// Secret returns a secret of a subject or of one of its CI jobs, or nil if there is none.
func (a Access) Secret(subject, id string) (*metav1.Secret, error) {
	row := lookup[metav1.Secret](a.r, secretKey(a.r.key[:0], subject, id))
	if row == nil {
		row = lookup[metav1.Secret](a.r, jobKey(a.r.key[:0], subject, id))
	}
	row = a.r.withRevocation(SecretItem{subject, id, row})
	return row, a.r.err
}

// EachSecret calls fn for each secret of a subject until fn returns false. If subject is empty, it visits all subjects in
// order. It omits the secrets of CI jobs; see AllSecrets.
func (a Access) EachSecret(subject string, fn func(SecretItem) bool) error {
	return a.eachSecret(rangeSecret, subject, fn)
}

func (a Access) eachSecret(kind byte, subject string, fn func(SecretItem) bool) error {
	prefix := prefixKey(nil, kind)
	if subject != "" {
		prefix = addName(prefix, subject)
	}
	a.r.scan(prefix, nil, func(k, value []byte) bool {
		subject, rest := cutName(k[1:])
		id, _ := cutName(rest)
		it := SecretItem{subject, id, &metav1.Secret{}}
		if !a.r.decode(k, value, it.Secret) {
			return false
		}
		it.Secret = a.r.withRevocation(it)
		return fn(it)
	})
	return a.r.err
}

// Disabled returns the disabled subjects, each with the time at which it was disabled.
func (a Access) Disabled() (map[string]*metav1.Stamp, error) {
	out := map[string]*metav1.Stamp{}
	a.r.scan(prefixKey(nil, rangeDisabled), nil, func(k, value []byte) bool {
		var row metav1.Disabled
		subject, _ := cutName(k[1:])
		ok := a.r.decode(k, value, &row)
		out[subject] = row.GetSince()
		return ok
	})
	return out, a.r.err
}

// Rights returns the permissions of an identity whose credentials the API layer has already verified. It returns
// KIND_UNAUTHENTICATED if the subject is disabled or its secret, account, mapping or session is no longer valid, and
// KIND_DENIED if a robot connects from an address that is not allowed.
func (a Access) Rights(id policy.Identity) (policy.Rights, error) {
	if id.Subject == "" || id.Subject == policy.Anonymous {
		return a.rules.For(id, nil), a.r.err
	}
	var secret SecretItem
	if id.Secret != "" {
		secret.Secret, _ = a.Secret(id.Subject, id.Secret) // the error is kept in rows.err
	}
	disabled, robot := a.IsDisabled(id.Subject), a.rules.Robot(id.Subject)
	var err error
	id.Source, id.Trust = cmp.Or(id.Source, secret.GetSource()), cmp.Or(id.Trust, secret.GetTrust())
	loginErr := cmp.Or(a.checkExternalLogin(&id), a.checkSession(id), a.checkLocalLogin(id))
	switch {
	case a.r.err != nil:
		err = a.r.err
	case disabled:
		err = unauthenticated("%s is disabled", id.Subject)
	case strings.HasPrefix(id.Subject, policy.KindRobot) && (robot == nil || robot.GetRetired()):
		err = unauthenticated("%s is disabled: it is not in the access rules", id.Subject)
	case id.Secret != "" && (secret.Secret == nil || secret.GetCreated().GetIndex() != id.Issued):
		err = unauthenticated("the login of %s that this token was issued for has ended", id.Subject)
	case secret.GetRevoked() != nil:
		err = unauthenticated("secret %s of %s was revoked", id.Secret, id.Subject)
	case secret.Ended(id.Time):
		err = unauthenticated("secret %s of %s has expired", id.Secret, id.Subject)
	case loginErr != nil:
		err = loginErr
	case !policy.Admits(robot, id.Address):
		err = addressDenied(id)
	default:
		return a.rules.For(id, secret.GetLimit()), nil
	}
	return a.rules.For(policy.Identity{Subject: policy.Anonymous}, nil), err
}

// unauthenticatedPrefix starts the message of a KIND_UNAUTHENTICATED error. field.Split returns the rest.
const unauthenticatedPrefix = "authentication required: "

func unauthenticated(format string, args ...any) error {
	reason := field.Prefixf("", unauthenticatedPrefix, format, args...)
	return Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_SECRET, "%w", reason)
}

func addressDenied(id policy.Identity) error {
	if !id.Address.IsValid() {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET,
			"%s is limited to listed addresses, but the client's address is unknown: "+
				"the load balancer must send the PROXY protocol or be in http.forwarded.trusted", id.Subject)
	}
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET,
		"%s may not connect from %s: the address is not in its list", id.Subject, id.Address)
}

// accounts implements authorization and the commands for the access policy, subjects and secrets.
type accounts struct{ tx *change }

// secretsOf returns the secrets of a subject, oldest first.
func (t accounts) secretsOf(subject string) []SecretItem {
	return t.tx.access().secretsWhere(subject, func(SecretItem) bool { return true })
}

// checkSubject rejects a malformed subject and a robot that is not in the policy. It cannot check that a user exists,
// because users are defined in files on the nodes.
func (t accounts) checkSubject(subject string) error {
	if err := policy.CheckSubject(subject); err != nil {
		return invalid(metav1.Noun_NOUN_SECRET, "%v", err)
	}
	if strings.HasPrefix(subject, policy.KindRobot) && t.tx.rules.Robot(subject) == nil {
		if err := t.tx.access().Projects(); err != nil && strings.Contains(subject, "/") { // as a node of an older release would (META-7)
			return invalid(metav1.Noun_NOUN_SECRET, "%s: %v", subject, err)
		}
		return unknown(metav1.Noun_NOUN_SECRET, "%s: not found", subject)
	}
	return nil
}

// checkEnabled rejects a disabled user and a retired robot. A disabled robot passes, so that it can get a new secret
// before it is enabled.
func (t accounts) checkEnabled(subject string) error {
	if robot := t.tx.rules.Robot(subject); robot.GetRetired() || (robot == nil && t.tx.has(nameKey(nil, rangeDisabled, subject))) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET, "%s: is disabled", subject)
	}
	return nil
}

func checkSecret(s *metav1.Secret) error {
	if len(s.GetSha256()) != sha256.Size || s.GetExpires() < 0 {
		return invalidField(metav1.Noun_NOUN_SECRET, "secret", "expected a SHA-256, and no expiry before 1970")
	}
	err := policy.CheckDescription(s.GetDescription())
	if err == nil && s.GetLimit() != nil {
		err = policy.CheckLimit(s.GetLimit())
	}
	if err != nil {
		return invalid(metav1.Noun_NOUN_SECRET, "%v", err)
	}
	return nil
}

func (t accounts) issueSecret(c *metav1.IssueSecret) (*metav1.Result, error) {
	s := c.GetSecret()
	row := &metav1.Secret{
		Sha256:      s.GetSha256(),
		Description: s.GetDescription(),
		Expires:     s.GetExpires(),
		Limit:       s.GetLimit(),
		Source:      s.GetSource(),
	}
	if t.isInteractiveLogin(c.GetSubject()) {
		row.Source = t.tx.env.GetActor().GetSource()
		row.Traded = s.GetTraded() && t.tx.env.GetActor().GetMethod() == policy.MethodLocal
	}
	if row.GetSource() != "" && t.tx.account(c.GetSubject()).GetSource() != row.GetSource() {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: has no account of %s", clip(c.GetSubject()), clip(row.GetSource()))
	}
	return t.storeSecret(c, row)
}

// storeSecret validates and timestamps a secret and adds it to the command's subject.
func (t accounts) storeSecret(c *metav1.IssueSecret, s *metav1.Secret) (*metav1.Result, error) {
	subject := c.GetSubject()
	err := cmp.Or(
		t.checkSubject(subject),
		t.checkEnabled(subject),
		checkSecret(s),
		t.checkRoleVersion(metav1.Noun_NOUN_SECRET, s.GetLimit().GetRole()),
	)
	if err != nil {
		return nil, err
	}
	id := SecretID([sha256.Size]byte(s.GetSha256()))
	if t.tx.has(secretKey(nil, subject, id)) {
		return nil, conflict(metav1.Noun_NOUN_SECRET, "secret %s: was issued before", id)
	}
	if t.tx.access().SecretRetired(id) {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "secret",
			"was revoked or has expired, and cannot be used again: supply a new secret")
	}
	others := slices.DeleteFunc(t.secretsOf(subject), SecretItem.Password)
	if err := t.tx.checkNoNewerSecret(others, c.Newest); err != nil {
		return nil, err
	}
	for _, other := range others {
		if c.GetRevokeOthers() {
			t.revoke(other)
		} else if until := c.GetOthersExpire(); until > 0 && !other.Ended(until) {
			other.Expires = until
			t.tx.put(secretKey(nil, subject, other.ID), other.Secret)
		}
		if c.GetOthersExpire() > 0 {
			t.retire(other)
		}
	}
	if len(others) >= MaxSecrets {
		i := slices.IndexFunc(others, func(s SecretItem) bool { return s.Ended(t.tx.wall) })
		if i < 0 && s.GetTraded() { // otherwise the user would have to log in to free a slot for logging in
			i = slices.IndexFunc(others, SecretItem.GetTraded)
		}
		if i < 0 {
			return nil, tooLarge(metav1.Noun_NOUN_SECRET, "%s: has the maximum of %d secrets: revoke one", subject, MaxSecrets)
		}
		t.dropSecret(others[i])
	}
	s.Created = t.tx.stamp()
	t.tx.put(secretKey(nil, subject, id), s)
	if _, _, ok := policy.ProjectRobot(subject); ok {
		t.tx.put(nameKey(nil, rangeProjectSecret, id), &metav1.SecretName{Subject: subject})
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_ISSUE_SECRET, Subject: subject, Secret: id})
	return nil, nil
}

// revokeSecret revokes one or all secrets of a subject. The result counts the revoked secrets.
func (t accounts) revokeSecret(c *metav1.RevokeSecret) (*metav1.Result, error) {
	if err := t.checkSubject(c.GetSubject()); err != nil {
		return nil, err
	}
	if c.GetLink() {
		return localUsers(t).revokeLink(c.GetSubject())
	}
	secrets := slices.DeleteFunc(t.secretsOf(c.GetSubject()), func(s SecretItem) bool { return c.GetId() != "" && s.ID != c.GetId() })
	jobs := t.revokeJobs(c.GetSubject(), c.GetId())
	if len(secrets) == 0 && jobs == 0 && c.GetId() != "" {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: has no secret with that id", c.GetSubject())
	}
	if c.GetId() != "" {
		return countResult(jobs+t.revoke(secrets...), false), nil
	}
	sessions(t).endAll(c.GetSubject())
	revoked := t.revoke(secrets...)
	localUsers(t).revokeLogins(c.GetSubject())
	t.endExternalLogins(c.GetSubject())
	return countResult(jobs+revoked, false), nil
}

func (t accounts) revoke(secrets ...SecretItem) (n int64) {
	for _, s := range secrets {
		switch key := secretKey(nil, s.Subject, s.ID); {
		case s.GetRevoked() != nil:
			continue
		case s.Password():
			t.tx.del(key)
		default:
			s.Revoked = t.tx.stamp()
			t.tx.put(key, s.Secret)
			t.retire(s)
		}
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET, Subject: s.Subject, Secret: s.ID})
		n++
	}
	return n
}

func (t accounts) disableSubject(c *metav1.DisableSubject) (*metav1.Result, error) {
	subject := c.GetSubject()
	if err := t.checkSubject(subject); err != nil {
		return nil, err
	}
	row, byGlobalAdmin := &metav1.Disabled{}, t.tx.rights.Allows(policy.Administer, policy.Everything)
	disabled := t.tx.read(nameKey(nil, rangeDisabled, subject), row)
	if disabled == c.GetDisabled() && (!disabled || !byGlobalAdmin || row.GetFromAbove()) {
		return nil, nil
	}
	if !c.GetDisabled() {
		t.endExternalLogins(subject) // only now, to include passwords that were cached while the user was disabled
		t.tx.del(nameKey(nil, rangeDisabled, subject))
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_ENABLE_SUBJECT, Subject: subject})
		return nil, nil
	}
	t.tx.put(nameKey(nil, rangeDisabled, subject), &metav1.Disabled{Since: t.tx.stamp(), FromAbove: byGlobalAdmin})
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_DISABLE_SUBJECT, Subject: subject})
	if t.tx.rules.Robot(subject) == nil {
		t.revoke(t.secretsOf(subject)...)
		sessions(t).endAll(subject)
		localUsers(t).revokeLogins(subject)
	}
	return nil, nil
}

// purgeSubject deletes all rows of a subject, so that a later subject with the same name inherits nothing.
func (t accounts) purgeSubject(subject string) {
	t.revokeJobs(subject, "")
	t.stopAutomationsOf(subject)
	for _, s := range t.secretsOf(subject) {
		t.dropSecret(s)
	}
	t.tx.del(nameKey(nil, rangeDisabled, subject))
	t.tx.leaveProjects(subject)
}

func (t accounts) dropSecret(s SecretItem) {
	if s.Ended(t.tx.wall) {
		t.retire(s)
	}
	t.tx.del(secretKey(nil, s.Subject, s.ID))
	if _, _, ok := policy.ProjectRobot(s.Subject); ok {
		t.tx.del(nameKey(nil, rangeProjectSecret, s.ID))
	}
}

func (t accounts) notePassword(c *metav1.NotePassword) (*metav1.Result, error) {
	subject, node := c.GetSubject(), t.tx.env.GetNodeId()
	var disabled error
	if c.Removed == nil { // only a login needs an enabled user
		disabled = t.checkEnabled(subject)
	}
	err := cmp.Or(t.checkSubject(subject), disabled, checkName(metav1.Noun_NOUN_SECRET, "secret", c.GetId()))
	if err != nil {
		return nil, err
	}
	if t.tx.access().IgnoresHtpasswd(subject) {
		return nil, credentialsChanged(subject)
	}
	if c.Removed != nil {
		t.noteHtpasswdUser(c)
		return nil, nil
	}
	if err := t.checkMarker(c); err != nil {
		return nil, err
	}
	row := &metav1.Secret{Created: t.tx.stamp(), LastUsed: t.tx.wall}
	if !t.tx.read(secretKey(nil, subject, c.GetId()), row) {
		lines := slices.DeleteFunc(t.secretsOf(subject), func(s SecretItem) bool { return !s.Password() })
		if len(lines) >= maxPasswordLines {
			t.revoke(lines[0])
		}
	}
	if !slices.Contains(row.Nodes, node) {
		row.Nodes = append(row.Nodes[max(len(row.Nodes)+1-maxPasswordLines, 0):], node)
		t.tx.put(secretKey(nil, subject, c.GetId()), row)
	}
	return nil, nil
}

func (t accounts) noteUses(c *metav1.NoteUses) (*metav1.Result, error) {
	if err := checkLength("secrets", len(c.GetSecrets())); err != nil {
		return nil, err
	}
	for _, s := range c.GetSecrets() {
		if row := (&metav1.Secret{}); t.tx.read(secretKey(nil, s.GetSubject(), s.GetId()), row) {
			row.LastUsed = t.tx.wall
			t.tx.put(secretKey(nil, s.GetSubject(), s.GetId()), row)
		} else if account := t.tx.account(s.GetSubject()); account != nil && s.GetId() == "" {
			account.LastUsed = t.tx.wall
			t.tx.put(nameKey(nil, rangeAccount, s.GetSubject()), account)
		} else if s.GetId() == "" {
			localUsers(t).noteUse(s.GetSubject())
		}
	}
	return nil, nil
}
