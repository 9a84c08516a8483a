package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// policyReview finds likely mistakes in a change to the access policy.
type policyReview struct {
	callerView
	accounts      accounts
	before, after *policy.Rules
	// shown is the part of after that the caller may see.
	shown   *metav1.Policy
	changes []*adminv1.EntryChange
	// deadline ends the searches whose cost is the product of the numbers of patterns, tags, robots and repositories.
	deadline time.Time
}

func (r policyReview) pastDeadline() bool { return time.Now().After(r.deadline) }

const reviewTimeoutWarning = "there are too many rules or tags to check in time: " +
	"more robots may gain permissions, more tags may lose protection, and more patterns may match nothing"

// warnings returns all warnings. removeInitial says how the caller can remove the rule initial.
func (r policyReview) warnings(removeInitial string) []string {
	// These matter most, so they are computed first.
	out := r.accounts.warnings()
	weaker := r.changedProtections(r.isWeakened)
	gainers := r.robotsGainingAccess()
	report := func(label string, names []string) {
		if len(names) > 0 {
			out = append(out, label+": "+joinFirst(names))
		}
	}
	if hasInitial(r.after) && !hasInitial(r.before) {
		out = append(out, "the rule initial is restored, so every local and htpasswd user may pull, push and delete everywhere again: "+
			"prevent that with "+removeInitial)
	} else if hasInitial(r.after) && !r.after.OnlyInitial() && len(r.accounts.users()) > 0 {
		out = append(out, "the rule initial is still active, so every local and htpasswd user may pull, push and delete everywhere: "+
			"remove it with "+removeInitial)
	}
	principals, members := r.addedFirst(principalsOf(r.shown)), groupsOf(r.shown)
	unknownUsers, undefined := "names that are not local or htpasswd users", "groups that are not defined, and match nobody"
	if len(r.accounts.sources) > 0 {
		unknownUsers = "users who have not logged in yet (names are case-sensitive)"
		undefined = "groups that nobody has logged in with yet (names are case-sensitive)"
	}
	report("groups that are defined here, and have more members from an identity provider",
		r.accounts.addExternalMembers(members, principals))
	for _, added := range filter(principals, func(word string) bool { return !r.before.Names(word) }) {
		out = append(out, r.accounts.formerNameWarnings(added)...)
	}
	report("login methods that this node does not have", filter(principals, r.accounts.isUnknownSource))
	report(unknownUsers, filter(principals, r.accounts.isUnknownUser))
	report(undefined, filter(principals, func(word string) bool {
		_, defined := members[word]
		return strings.HasPrefix(word, policy.KindGroup) && !defined
	}))
	report("groups that are empty", namesOf(r.shown.GetGroups(), func(g *metav1.Group) bool { return len(g.GetMembers()) == 0 }))
	report(noMatchWarning, filter(r.addedFirst(r.patterns()), r.matchesNothing))
	report("rules by which anonymous may write, without any login", namesOf(r.shown.GetRules(), func(rule *metav1.Rule) bool {
		return slices.Contains(rule.GetWho(), policy.Anonymous) && policy.RoleHas(rule.GetRole(), policy.Push)
	}))
	withoutSecret := namesOf(r.shown.GetRobots(), func(robot *metav1.Robot) bool {
		return len(r.accounts.validSecrets(policy.KindRobot+robot.GetName())) == 0 && len(robot.GetTrust()) == 0
	})
	report("robots without a secret (`pontoon robot rotate NAME` creates one)", withoutSecret)
	retired := namesOf(r.after.Policy().GetRobots(), func(robot *metav1.Robot) bool {
		return robot.GetRetired() && !r.before.Robot(policy.KindRobot+robot.GetName()).GetRetired()
	})
	report("robots that are no longer in the rules, and get disabled", retired)
	addedAgain := namesOf(r.shown.GetRobots(), func(robot *metav1.Robot) bool {
		subject := policy.KindRobot + robot.GetName()
		return r.before.Robot(subject).GetRetired() && len(r.accounts.validSecrets(subject))+len(r.accounts.trustAuthors(robot)) > 0
	})
	report("robots that are added again, and whose old secrets or mappings become valid", addedAgain)
	report("robots that gain permissions, and whose secrets or mappings another user created", gainers)
	report("robots that trust GitHub jobs of any event, including pull_request_target (add a claim such as `event_name: push`)",
		namesOf(r.shown.GetRobots(), trustsAnyGitHubEvent))
	out = append(out, r.limitWarnings(members)...)
	report(regexpWarning, filter(slices.Concat(r.addedValues("tags"), r.addedValues("except_tags")), looksLikeRegexp.MatchString))
	report(noTagWarning, namesOf(r.shown.GetProtections(), r.protectsNoTag))
	report("protections of a delegated admin that you remove, or take over so that they can no longer change them",
		r.changedProtections(r.isDelegated))
	report("protections that are weakened or removed", weaker)
	out = append(out, lostProtectionWarnings(r.unprotectedTags(filter(r.before.Policy().GetProtections(), func(p *metav1.Protection) bool {
		_, found := slices.BinarySearch(weaker, p.GetName())
		return found
	})...))...)
	report("projects that lose their last admin", r.projectsLosingAdmins())
	if r.pastDeadline() {
		out = append(out, reviewTimeoutWarning)
	}
	then := r.after.For(r.simulateLogin(r.accounts, r.id.Subject), nil)
	report("you lock yourself out, and are no longer admin of", filter(r.rights.Patterns(policy.Administer), func(p string) bool {
		return !then.Allows(policy.Administer, p)
	}))
	if r.hasAdmin(r.before) && !r.hasAdmin(r.after) {
		out = append(out, "no admin of ** remains who can log in: you will need the admin socket of a node to add one")
	}
	return out
}

const (
	regexpWarning  = "tag patterns that look like regular expressions (a dot is literal, and * matches any text)"
	noMatchWarning = "patterns that match no repository now"
	noTagWarning   = "protections whose except_tags cover all of their tags"
)

func (r policyReview) protectsNoTag(p *metav1.Protection) bool {
	return !r.pastDeadline() && !slices.ContainsFunc(p.GetTags(), func(tag string) bool { return policy.Protects(p, tag) })
}

// ineffectiveWarnings reports why a project's protection may have no effect. A project without repositories is no mistake.
func (r policyReview) ineffectiveWarnings(project string, p *metav1.Protection) (out []string) {
	if unmatched := filter(without(p.GetRepositories(), []string{policy.ProjectPattern(project)}), r.matchesNothing); len(unmatched) > 0 {
		out = append(out, noMatchWarning+": "+joinFirst(unmatched))
	}
	if suspect := filter(slices.Concat(p.GetTags(), p.GetExceptTags()), looksLikeRegexp.MatchString); len(suspect) > 0 {
		out = append(out, regexpWarning+": "+joinFirst(suspect))
	}
	if len(p.GetExceptTags()) > 0 && r.protectsNoTag(p) {
		out = append(out, noTagWarning+": "+project+"/"+p.GetName())
	}
	if project == meta.ProjectOf("") && len(p.GetTags()) > 0 {
		out = append(out, "the project's protections apply to library/**, but not to repositories whose names have no slash: "+
			"protect those by name in the access rules")
	}
	return out
}

func lostProtectionWarnings(tags []string) []string {
	if len(tags) == 0 {
		return nil
	}
	return []string{"tags that lose protection: " + strings.Join(tags, ", ")}
}

func hasInitial(rules *policy.Rules) bool {
	_, found := findByName(rules.Policy().GetRules(), policy.InitialName)
	return found
}

func namesOf[T namedEntry](entries []T, keep func(T) bool) (names []string) {
	for _, e := range filter(entries, keep) {
		names = append(names, e.GetName())
	}
	return names
}

// addedValues returns the values that the change adds to a field, or to any field if field is "".
func (r policyReview) addedValues(field string) (words []string) {
	for _, c := range r.changes {
		for _, f := range c.GetFields() {
			if field == "" || f.GetField() == field {
				words = append(words, f.GetAdded()...)
			}
		}
	}
	return distinct(words)
}

// addedFirst moves the values that the change adds to the front, so that a new typo is not hidden in "and 90 more".
func (r policyReview) addedFirst(words []string) []string {
	old := without(words, r.addedValues(""))
	return append(without(words, old), old...)
}

func (r policyReview) patterns() (out []string) {
	for _, rule := range r.shown.GetRules() {
		out = append(out, rule.GetRepositories()...)
	}
	for _, p := range r.shown.GetProtections() {
		out = append(out, p.GetRepositories()...)
	}
	return out
}

// matchesNothing reports whether no repository matches pattern. It returns false if the caller may not list the whole
// pattern.
func (r policyReview) matchesNothing(pattern string) bool {
	if pattern == policy.Everything || r.pastDeadline() || !r.rights.Allows(policy.List, pattern) {
		return false
	}
	names, _, err := r.Access().Repositories(viewerOf(pattern), "", 1)
	return err == nil && len(names) == 0 && !inCache(r.View, pattern)
}

// inCache reports whether a pattern lies in a pull-through cache, whose repositories do not exist until their first pull. It ignores
// a cache for the whole registry, which would hide every misspelled name.
func inCache(v *meta.View, pattern string) bool {
	caches, _ := v.Proxies().All() // the View retains a storage error
	return slices.ContainsFunc(caches, func(c *metav1.Proxy) bool {
		return c.GetRepositories() != policy.Everything && policy.Covers([]string{c.GetRepositories()}, pattern)
	})
}

// viewerOf returns the permissions of a subject that may list exactly the given patterns.
func viewerOf(patterns ...string) policy.Rights {
	only := policy.Compile(&metav1.Policy{Rules: []*metav1.Rule{{Who: []string{policy.Anonymous}, Role: "viewer", Repositories: patterns}}})
	return only.For(policy.Identity{Subject: policy.Anonymous}, nil)
}

// robotsGainingAccess describes the robots that gain permissions by name or through a group, and whose secrets or trust
// mappings were created by someone other than the caller.
func (r policyReview) robotsGainingAccess() (out []string) {
	was, now := groupsOf(r.before.Policy()), groupsOf(r.shown)
	var gain []string
	for _, rule := range r.shown.GetRules() {
		if r.pastDeadline() {
			break
		}
		old, _ := findByName(r.before.Policy().GetRules(), rule.GetName())
		membersChanged := func(principal string) bool { return !slices.Equal(was[principal], now[principal]) }
		if proto.Equal(old, rule) && !slices.ContainsFunc(distinct(rule.GetWho()), membersChanged) {
			continue
		}
		gain = append(gain, filter(now.expand(rule.GetWho()), func(subject string) bool {
			return r.before.Robot(subject) != nil && r.grantsMore(r.before.For(policy.Identity{Subject: subject}, nil), rule)
		})...)
	}
	for _, p := range r.shown.GetProtections() {
		if old, found := findByName(r.before.Policy().GetProtections(), p.GetName()); found && !r.pastDeadline() {
			gain = append(gain, without(now.expand(p.GetMove()), was.expand(old.GetMove()))...)
			gain = append(gain, without(now.expand(p.GetDelete()), was.expand(old.GetDelete()))...)
		}
	}
	for _, subject := range distinct(gain) {
		creators := r.accounts.trustAuthors(r.after.Robot(subject))
		for _, s := range r.accounts.validSecrets(subject) {
			creators = append(creators, s.GetCreated().GetActor())
		}
		if robot, others := r.before.Robot(subject), without(creators, []string{r.id.Name}); robot != nil && len(others) > 0 {
			out = append(out, fmt.Sprintf("%s (by %s)", robot.GetName(), joinFirst(others)))
		}
	}
	return out
}

// grantsMore reports whether rule grants something that rights does not allow. It returns false after the deadline.
func (r policyReview) grantsMore(rights policy.Rights, rule *metav1.Rule) bool {
	tags := rule.GetTags()
	if len(tags) == 0 {
		tags = []string{policy.AllTags}
	}
	for _, verb := range filter(checkableVerbs, func(v policy.Verb) bool { return policy.RoleHas(rule.GetRole(), v) }) {
		for _, pattern := range rule.GetRepositories() {
			for _, tag := range tags {
				if r.pastDeadline() {
					return false
				}
				if _, ok := rights.Grant(policy.Access{Repository: pattern, Verb: verb}, tag); !ok {
					return true
				}
			}
		}
	}
	return false
}

// hasAdmin reports whether an admin of all repositories exists and can log in.
func (r policyReview) hasAdmin(rules *policy.Rules) bool {
	members := groupsOf(rules.Policy())
	r.accounts.addExternalMembers(members, principalsOf(rules.Policy()))
	return slices.ContainsFunc(rules.Policy().GetRules(), func(rule *metav1.Rule) bool {
		return policy.RoleHas(rule.GetRole(), policy.Administer) && slices.Contains(rule.GetRepositories(), policy.Everything) &&
			slices.ContainsFunc(members.expand(rule.GetWho()), func(principal string) bool {
				return r.accounts.disabled[principal] == nil && !strings.HasPrefix(principal, policy.KindGroup) &&
					r.accounts.loginProblem(principal) == ""
			})
	})
}

// losses returns the permissions that the users of the htpasswd file lose when the rule "initial" is removed.
func (r policyReview) losses() (out []*adminv1.RightsLoss) {
	if !hasInitial(r.before) || hasInitial(r.after) {
		return nil
	}
	alike := map[string]*adminv1.RightsLoss{}
	for _, user := range r.accounts.users() {
		loss := lossOf(r.after.For(policy.Identity{Subject: policy.KindUser + user}, nil))
		if len(loss.GetVerbs()) == 0 {
			continue
		}
		key := fmt.Sprint(loss.GetVerbs(), loss.GetKeeps())
		if alike[key] == nil {
			alike[key], out = loss, append(out, loss)
		}
		alike[key].Users = append(alike[key].Users, user)
	}
	return out
}

func lossOf(rights policy.Rights) *adminv1.RightsLoss {
	loss := &adminv1.RightsLoss{}
	for _, verb := range []policy.Verb{policy.Pull, policy.Push, policy.Delete, policy.Pin} {
		if _, ok := rights.Grant(policy.Access{Repository: policy.Everything, Verb: verb}, policy.AllTags); !ok {
			loss.Verbs = append(loss.Verbs, string(verb))
		}
	}
	var keeps []string
	for rule := range rights.Rules("") {
		if len(keeps) == maxNamesInMessage {
			keeps = append(keeps, "more")
			break
		}
		words := rule.GetRole() + " on " + joinFirst(rule.GetRepositories())
		if len(rule.GetTags()) > 0 {
			words += " (tags " + joinFirst(rule.GetTags()) + ")"
		}
		keeps = append(keeps, words)
	}
	loss.Keeps = strings.Join(distinct(keeps), "; ")
	return loss
}
