package meta

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/proto/compat"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type upgradeCheck struct {
	// version is the command version that has the effect. The check runs below it.
	version uint32
	// find returns the names of the affected objects. now is the wall time.
	find func(v *View, now int64) []string
	// effect continues "finalizing the upgrade", and advice says how to avoid it.
	effect, advice string
}

// upgradeChecks has a row for each way in which a command version revokes, denies or reassigns something in the existing state.
var upgradeChecks = []upgradeCheck{
	{version10, (*View).imagesFailingStricterPolicies, "makes policies stricter for these images",
		"push or scan them again, and attach their VEX documents in the same repository"},
	{version11, (*View).robotsWithReusedSecrets, "revokes the secrets of these robots, because they were revoked before",
		"give the robots new secrets"},
	{version11, (*View).objectsToReserve, "denies project admins changes to these objects",
		"if a project must control one, let its admin create a replacement, which is not possible for an ECR login"},
	{version11, (*View).protectionsToReassign, "reassigns these objects to the registry-wide admins, whose files manage them",
		"let the project's admin take them over with `pontoon apply`"},
	{version11, (*View).anonymousAccessToDeny, "denies this anonymous access, which the settings under projects forbid",
		"give the clients a login, and remove the access"},
	{version12, (*View).unassessedImages, "applies 'unscanned: deny' to these images, whose operating system Trivy cannot assess",
		"rebuild them on a supported base image, or give their repositories a policy with 'unscanned: allow'"},
	{version12, (*View).imagesLackingAssessment, "may apply 'unscanned: deny' to these images once they are scanned again",
		"let an upgraded leader scan them, which `pontoon vulnerability scan` requests for images that are not in use"},
	{version12, (*View).imagesLosingVEX, "may end VEX statements that these images need to meet a policy",
		"wait until an upgraded leader has read the statements, and replace those that `pontoon policy explain IMAGE` marks"},
	{version12, (*View).aliasesToEnd, "deletes these aliases, because their repositories were deleted",
		"change the clients that pull them, and run `pontoon repo alias delete NAME`"},
	{version12, (*View).aliasesInCaches, "deletes these aliases, so that pull-through caches serve their names",
		"change the clients that pull them, and run `pontoon repo alias delete NAME`"},
	{version12, (*View).revocationsToMove, "applies these revocations again, which a rename had lifted",
		"revoke under the new name, or delete the revocation"},
	{version12, (*View).strandedRevocations, "cannot move these revocations, whose repositories were deleted or renamed",
		"revoke under the new name, and delete the old revocation"},
	{version12, (*View).rulesDeletingSomeTags, "denies these access rules the deletion of untagged images that others pushed " +
		"or that had other tags", "remove the tag patterns from a rule that must delete any untagged image"},
	{version12, (*View).revokedImages, "fully revokes these images, which until then are replicated, and can be pulled by digest " +
		"after their tags have moved", "sign them with a valid key, or delete them"},
	{version12, (*View).pullsToDeny, "denies these pulls of revoked or noncompliant images that succeed now",
		"move their clients to other images, and delete them"},
	{version12, (*View).cachesWithRevocations, "denies revoked images by digest in these caches, under any tag and after their eviction",
		"move all clients away from the images and keys in `pontoon signature revocation list`, and delete obsolete revocations"},
	{version12, (*View).possiblyRevokedPlatforms, "cannot revoke these signed images, which may be platforms of a revoked, deleted index",
		"revoke or delete such platforms, and tag the other images"},
	{version12, (*View).cachesDenyingPushers, "applies 'pulls: deny' to all clients of these caches, even to those that may push",
		"exclude the caches from the policies"},
	{version12, (*View).imagesDeniedToReaders, "denies pulls and promotions of these images to read-only clients, and in caches to all",
		"sign, rebuild or exempt them there, or, except in a cache, give push permission to the clients that promote them"},
	{version12, (*View).cachesToEnforce, "makes registry-wide policies deny pulls in these caches, whose source a project controls",
		"exclude them from the policies, or let a registry-wide admin set a registry-wide remote with `pontoon cache update`"},
	{version12, (*View).repositoriesWithSelfTags, "lets retention and `pontoon tag delete` delete images despite their own tag " +
		"sha256-DIGEST in these repositories", "pin the images that are in use, or protect those tags from deletion"},
	{version12, (*View).repositoriesKeepingFormerTags, "makes retention keep the former images of protected tags in these repositories",
		"allow the deletion of tags that move with each build"},
	{version12, (*View).namesOfRemovedLines, "rejects new lines with the names of these removed htpasswd users, whose roles pass to " +
		"any namesake until then",
		"remove the roles of users who have left, and run `pontoon user confirm NAME` afterwards for the others"},
	{version12, (*View).ExpiringAutomations, "stops these objects, whose creators no longer log in by single sign-on", SignOnAdvice},
	{version12, (*View).ExpiringTokens, "suspends these tokens, whose users no longer log in by single sign-on", TokenSignOnAdvice},
	{NewestVersion, (*View).storedOptions, "enables these options, which an older node stored and ignored",
		"save the objects again without them"},
}

// The limits of the objects that the Message and the Summary of a finding name.
const (
	maxUpgradeObjects = 1000
	maxSummaryObjects = 10
)

// UpgradeFinding describes one effect of finalizing an upgrade, and what an operator can do about it. Summary is Message with
// fewer objects.
type UpgradeFinding struct{ Message, Summary, Advice string }

// findings returns a finding for the affected objects, and another if the check has reached its limit.
func (c upgradeCheck) findings(names []string) (findings []UpgradeFinding) {
	if i := slices.Index(names, uncheckedImages); i >= 0 {
		names = slices.Delete(names, i, i+1)
		message := fmt.Sprintf("the upgrade check has evaluated the policies of only the first %d images", maxUpgradeTags)
		const advice = "review the others with `pontoon policy status --failing`, and then run `pontoon cluster finalize`"
		findings = append(findings, UpgradeFinding{Message: message, Summary: message, Advice: advice})
	}
	if len(names) == 0 {
		return findings
	}
	describe := func(limit int) string {
		text := "finalizing the upgrade " + c.effect + ": " + strings.Join(names[:min(len(names), limit)], ", ")
		if len(names) > limit {
			text += fmt.Sprintf(", and %d more", len(names)-limit)
		}
		return text
	}
	return append(findings, UpgradeFinding{
		Message: describe(maxUpgradeObjects), Summary: describe(maxSummaryObjects),
		Advice: c.advice + ", or accept this with `pontoon cluster finalize`",
	})
}

func (f UpgradeFinding) String() string { return f.Message + ": " + f.Advice }

// CheckUpgrade returns what raising the command version to NewestVersion would revoke, deny or reassign at the wall time now. It
// reads nothing if the cluster has that version. Otherwise it can take seconds in a large registry.
func (v *View) CheckUpgrade(now int64) ([]UpgradeFinding, error) { return v.CheckUpgradeWith(now, nil) }

// KnownUsers looks up users outside the metadata.
type KnownUsers struct {
	// InFile reports whether the node's htpasswd file has a user.
	InFile func(subject string) bool
	// Lines has the fingerprints of that file by user name.
	Lines map[string]string
	// IsCurrent reports whether no new LDAP entry or htpasswd line can take a name.
	IsCurrent func(subject string) bool
}

// CurrentUsers returns the known argument for one call of CheckUpgradeWith.
type CurrentUsers func(ctx context.Context) *KnownUsers

// For calls c, or returns nil if c is nil.
func (c CurrentUsers) For(ctx context.Context) *KnownUsers {
	if c == nil {
		return nil
	}
	return c(ctx)
}

// CheckUpgradeWith is like CheckUpgrade for a node that knows its htpasswd file and its directory. known may be nil.
func (v *View) CheckUpgradeWith(now int64, known *KnownUsers) (findings []UpgradeFinding, err error) {
	vacated := upgradeCheck{
		version: version12,
		find:    func(v *View, _ int64) []string { return v.namesWithoutUsers(known) },
		effect:  "cannot reserve these names, which have roles that a new LDAP entry or htpasswd line would inherit",
		advice:  "remove the roles of users who have left or were renamed, and check that any LDAP directory responds",
	}
	suspended := upgradeCheck{
		version: version12,
		find:    func(v *View, _ int64) []string { return v.usersWithTokensToSuspend(known) },
		effect:  "suspends the personal tokens of these users, who are or were missing from an htpasswd file",
		advice:  "revoke the tokens of users who have left, and run `pontoon user confirm NAME` afterwards for users who return",
	}
	rejected := upgradeCheck{
		version: version12,
		find:    func(v *View, _ int64) []string { return v.usersWithLinesToReject(known) },
		effect:  "ignores the htpasswd lines with the names of these LDAP or OIDC users",
		advice:  "give the lines other names",
	}
	for _, check := range append(slices.Clip(upgradeChecks), vacated, suspended, rejected) {
		if v.system.GetVersion() >= check.version {
			continue
		}
		for _, f := range check.findings(check.find(v, now)) {
			if !slices.Contains(findings, f) { // several checks can reach the limit
				findings = append(findings, f)
			}
		}
	}
	return findings, v.err
}

// robotsWithReusedSecrets returns the robots with a valid secret that retireEarlierSecrets would revoke.
func (v *View) robotsWithReusedSecrets(now int64) (robots []string) {
	revoked := map[string]bool{}
	for _, s := range v.Access().earlierSecrets(now) {
		if s.GetRevoked() != nil {
			revoked[s.ID] = true
		}
	}
	_ = v.Access().EachSecret("", func(s SecretItem) bool { // the error is kept in rows.err
		if name, isRobot := strings.CutPrefix(s.Subject, policy.KindRobot); isRobot && revoked[s.ID] && !s.Ended(now) {
			robots = append(robots, name)
		}
		return true
	})
	return slices.Compact(robots)
}

// objectsToReserve returns the reserved objects that a project admin can still change.
func (v *View) objectsToReserve(int64) (labels []string) {
	add := func(label string, patterns ...string) {
		if haveProjectAdmins(v.rules, patterns) {
			labels = append(labels, label)
		}
	}
	for _, rule := range v.retentionPolicy().GetRules() {
		if !mayBeDelegated(rule, v.system.GetVersion()) {
			add("retention rule "+retention.FullName(rule), rule.GetRepositories()...)
		}
	}
	for _, m := range v.mirrorsUnder("") {
		if v.isReservedRemote(m.GetRule().GetRemote(), m.GetRule().GetPull()) {
			add("replication rule "+m.GetName(), m.GetRule().GetRepositories())
		}
	}
	for _, p := range v.proxiesUnder("") {
		if v.isReservedRemote(p.GetRemote(), true) {
			add("cache "+p.GetRepositories(), p.GetRepositories())
		}
	}
	remotes, _ := v.Remotes() // the error is kept in rows.err
	for _, r := range remotes {
		if r.GetEcr() != nil {
			add("remote "+r.GetName(), RemoteOwners(r.GetName()))
		}
	}
	return labels
}

func (v *View) protectionsToReassign(int64) (labels []string) {
	for _, c := range v.takenOverProtections(v.rules) {
		labels = append(labels, ObjectLabel(c.GetKind(), c.GetName()))
	}
	return labels
}

func (v *View) anonymousAccessToDeny(int64) (access []string) {
	system := &metav1.System{}
	v.read(prefixKey(nil, rangeSystem), system) // v.system lacks the settings of newer versions
	verb, prefix := policy.Push, "pushes to "
	switch settings := system.GetSettings(); {
	case settings.GetForbidPublic():
		verb, prefix = policy.Pull, "pulls from "
	case !settings.GetForbidAnonymousPush():
		return nil
	}
	for _, pattern := range v.rules.For(policy.Identity{Subject: policy.Anonymous}, nil).Patterns(verb) {
		access = append(access, prefix+pattern)
	}
	return access
}

// rulesDeletingSomeTags returns the access rules to which checkFormerTags would apply.
func (v *View) rulesDeletingSomeTags(int64) (names []string) {
	rules := slices.Clone(v.rules.Policy().GetRules())
	for _, project := range v.rules.ProjectNames() {
		rules = append(rules, v.rules.ProjectPolicy(project).GetRules()...)
	}
	for _, rule := range rules {
		isLimited := len(rule.GetTags()) > 0 && !policy.MatchesTag(rule.GetTags(), policy.AllTags)
		if isLimited && policy.RoleHas(rule.GetRole(), policy.Delete) {
			names = append(names, rule.GetName())
		}
	}
	return names
}

// namesWithoutUsers returns the names that have a role but no user. Versions below 12 kept no record of a user who left or was
// renamed. If known is nil, it returns names only if LDAP is in use.
func (v *View) namesWithoutUsers(known *KnownUsers) []string {
	access := v.Access()
	isLDAP := func(subject string) bool { return access.Account(subject).GetSource() == policy.SourceLDAP }
	if known == nil && !slices.ContainsFunc(access.Accounts(), isLDAP) {
		return nil
	}
	return slices.DeleteFunc(v.rules.NamedUsers(), func(subject string) bool {
		return access.hasUser(subject) || access.roleMarker(subject).Secret != nil || (known != nil && known.IsCurrent(subject))
	})
}

// storedOptions returns the options in rules that are newer than the cluster version. See CheckOptions.
func (v *View) storedOptions(int64) (options []string) {
	add := func(label string, row proto.Message) {
		for _, option := range compat.Options(row, v.system.GetVersion()) {
			options = append(options, fmt.Sprintf("%q in %s", option, label))
		}
	}
	r := &rows{src: v.src}
	_, rules, verdicts := r.decodeAt(NewestVersion)
	add("the access rules", rules.Policy())
	add("the registry-wide policies", verdicts)
	add("the retention rules", r.retentionPolicy())
	r.scan(prefixKey(nil, rangeProjectRules), nil, func(k, _ []byte) bool {
		project, _ := cutName(k[1:])
		add("the policies of the project "+project, r.projectRules(project))
		return true
	})
	for _, p := range r.proxiesUnder("") {
		add("the cache "+p.GetRepositories(), p)
	}
	for _, m := range r.mirrorsUnder("") {
		add("the replication rule "+m.GetName(), m.GetRule())
	}
	v.fail(r.err)
	return options
}
