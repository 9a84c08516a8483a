package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// review finds what the author of a change may not have meant.
type review struct {
	sight
	accounts      accounts
	before, after *policy.Rules
	// shown is what the caller may see of after.
	shown   *metav1.Policy
	changes []*adminv1.EntryChange
	// until ends the searches whose cost is a product of patterns, tags, robots and repositories.
	until time.Time
}

func (r review) late() bool { return time.Now().After(r.until) }

const unfinished = "there are too many rules or tags to check in time: " +
	"more robots may gain permissions, more tags may lose protection, and more patterns may match nothing"

func (r review) warnings() []string {
	out, weaker, gainers := r.accounts.warnings(), r.altered(r.weakened), r.gainers() // first, since they matter most where time runs out
	tell := func(what string, names []string) {
		if len(names) > 0 {
			out = append(out, what+": "+some(names))
		}
	}
	if hasInitial(r.after) && !hasInitial(r.before) {
		out = append(out, "the rule initial is restored, so every user of the htpasswd file may pull, push and delete everywhere again: prevent that with --remove-rule initial")
	} else if hasInitial(r.after) && !r.after.OnlyInitial() && len(r.accounts.users) > 0 {
		out = append(out, "the rule initial is still active, so every user of the htpasswd file may pull, push and delete everywhere: remove it with --remove-rule initial")
	}
	who, members := r.newFirst(whoOf(r.shown)), groupsOf(r.shown)
	strangers, undefined := "users who are not in this node's htpasswd file", "groups that are not defined, and match nobody"
	if len(r.accounts.sources) > 0 {
		strangers, undefined = "users who have not logged in yet (names are case-sensitive)", "groups that nobody has logged in with yet (names are case-sensitive)"
	}
	tell("groups that are defined here, and have more members from an identity provider", r.accounts.enrol(members, who))
	tell("login methods that this node does not have", filter(who, r.accounts.lacks))
	tell(strangers, filter(who, r.accounts.stranger))
	tell(undefined, filter(who, func(word string) bool {
		_, defined := members[word]
		return strings.HasPrefix(word, policy.KindGroup) && !defined
	}))
	tell("groups that are empty", namesOf(r.shown.GetGroups(), func(g *metav1.Group) bool { return len(g.GetMembers()) == 0 }))
	tell("patterns that match no repository now", filter(r.newFirst(r.patterns()), r.matchesNothing))
	tell("rules by which anonymous may write, without any login", namesOf(r.shown.GetRules(), func(rule *metav1.Rule) bool {
		return slices.Contains(rule.GetWho(), policy.Anonymous) && policy.RoleHas(rule.GetRole(), policy.Push)
	}))
	tell("robots without a secret (`pontoon robot rotate NAME` creates one)", namesOf(r.shown.GetRobots(), func(robot *metav1.Robot) bool {
		return len(r.accounts.live(policy.KindRobot+robot.GetName())) == 0 && len(robot.GetTrust()) == 0
	}))
	tell("robots that are no longer in the rules, and get disabled", namesOf(r.after.Policy().GetRobots(), func(robot *metav1.Robot) bool {
		return robot.GetRetired() && !r.before.Robot(policy.KindRobot+robot.GetName()).GetRetired()
	}))
	tell("robots that are added again, and whose old secrets or mappings become valid", namesOf(r.shown.GetRobots(), func(robot *metav1.Robot) bool {
		subject := policy.KindRobot + robot.GetName()
		return r.before.Robot(subject).GetRetired() && len(r.accounts.live(subject))+len(r.accounts.trusters(robot)) > 0
	}))
	tell("robots that gain permissions, and whose secrets or mappings another user created", gainers)
	tell("robots that trust GitHub jobs of any event, including pull_request_target (add a claim such as `event_name: push`)",
		namesOf(r.shown.GetRobots(), trustsAnyGitHubEvent))
	out = append(out, r.limitWarnings(members)...)
	tell("tag patterns that look like regular expressions (a dot is literal, and * matches any text)",
		filter(slices.Concat(r.written("tags"), r.written("except_tags")), likeRegexp.MatchString))
	tell("protections whose except_tags cover all of their tags", namesOf(r.shown.GetProtections(), func(p *metav1.Protection) bool {
		return !r.late() && !slices.ContainsFunc(p.GetTags(), func(tag string) bool { return policy.Protects(p, tag) })
	}))
	tell("protections of a delegated admin that you remove, or take over so that they can no longer change them", r.altered(r.delegated))
	tell("protections that are weakened or removed", weaker)
	if tags := r.exposed(weaker); len(tags) > 0 {
		out = append(out, "tags that lose protection: "+strings.Join(tags, ", "))
	}
	if r.late() {
		out = append(out, unfinished)
	}
	then := r.after.For(r.supposed(r.accounts, r.id.Subject), nil)
	tell("you lock yourself out, and are no longer admin of", filter(r.rights.Patterns(policy.Administer), func(p string) bool {
		return !then.Allows(policy.Administer, p)
	}))
	if r.hasAdmin(r.before) && !r.hasAdmin(r.after) {
		out = append(out, "no admin of ** remains who can log in: you will need the admin socket of a node to add one")
	}
	return out
}

func hasInitial(rules *policy.Rules) bool {
	_, found := find(rules.Policy().GetRules(), policy.InitialName)
	return found
}

func namesOf[T entry](entries []T, keep func(T) bool) (names []string) {
	for _, e := range filter(entries, keep) {
		names = append(names, e.GetName())
	}
	return names
}

// written are the words that this change adds to a field, or to any for an empty one.
func (r review) written(field string) (words []string) {
	for _, c := range r.changes {
		for _, f := range c.GetFields() {
			if field == "" || f.GetField() == field {
				words = append(words, f.GetAdded()...)
			}
		}
	}
	return distinct(words)
}

// newFirst moves the words that this change writes to the front, so that a new typing error is not among "and 90 more".
func (r review) newFirst(words []string) []string {
	old := without(words, r.written(""))
	return append(without(words, old), old...)
}

func (r review) patterns() (out []string) {
	for _, rule := range r.shown.GetRules() {
		out = append(out, rule.GetRepositories()...)
	}
	for _, p := range r.shown.GetProtections() {
		out = append(out, p.GetRepositories()...)
	}
	return out
}

// matchesNothing asks for the catalog of somebody who has just this pattern, if the caller may see all of that.
func (r review) matchesNothing(pattern string) bool {
	if pattern == policy.Everything || r.late() || !r.rights.Allows(policy.List, pattern) {
		return false
	}
	names, _, err := r.Access().Repositories(viewerOf(pattern), "", 1)
	return err == nil && len(names) == 0
}

// viewerOf is somebody whose catalog is what the patterns match.
func viewerOf(patterns ...string) policy.Rights {
	only := policy.Compile(&metav1.Policy{Rules: []*metav1.Rule{{Who: []string{policy.Anonymous}, Role: "viewer", Repositories: patterns}}})
	return only.For(policy.Identity{Subject: policy.Anonymous}, nil)
}

// gainers are robots that a rule or protection gives more by their name or group, each with who else made its secrets or mappings.
func (r review) gainers() (out []string) {
	was, now := groupsOf(r.before.Policy()), groupsOf(r.shown)
	var gain []string
	for _, rule := range r.shown.GetRules() {
		if r.late() {
			break
		}
		old, _ := find(r.before.Policy().GetRules(), rule.GetName())
		if proto.Equal(old, rule) && !slices.ContainsFunc(distinct(rule.GetWho()), func(who string) bool { return !slices.Equal(was[who], now[who]) }) {
			continue
		}
		gain = append(gain, filter(now.expand(rule.GetWho()), func(subject string) bool {
			return r.before.Robot(subject) != nil && r.lacks(r.before.For(policy.Identity{Subject: subject}, nil), rule)
		})...)
	}
	for _, p := range r.shown.GetProtections() {
		if old, found := find(r.before.Policy().GetProtections(), p.GetName()); found && !r.late() {
			gain = append(gain, without(now.expand(p.GetMove()), was.expand(old.GetMove()))...)
			gain = append(gain, without(now.expand(p.GetDelete()), was.expand(old.GetDelete()))...)
		}
	}
	for _, subject := range distinct(gain) {
		makers := r.accounts.trusters(r.after.Robot(subject))
		for _, s := range r.accounts.live(subject) {
			makers = append(makers, s.GetCreated().GetActor())
		}
		if robot, others := r.before.Robot(subject), without(makers, []string{r.id.Name}); robot != nil && len(others) > 0 {
			out = append(out, fmt.Sprintf("%s (by %s)", robot.GetName(), some(others)))
		}
	}
	return out
}

// lacks says whether a rule is found, in time, to grant something that somebody may not do.
func (r review) lacks(rights policy.Rights, rule *metav1.Rule) bool {
	tags := rule.GetTags()
	if len(tags) == 0 {
		tags = []string{policy.AllTags}
	}
	for _, verb := range filter(verbs, func(v policy.Verb) bool { return policy.RoleHas(rule.GetRole(), v) }) {
		for _, pattern := range rule.GetRepositories() {
			for _, tag := range tags {
				if r.late() {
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

// hasAdmin says whether anybody who can log in administers everything.
func (r review) hasAdmin(rules *policy.Rules) bool {
	members := groupsOf(rules.Policy())
	r.accounts.enrol(members, whoOf(rules.Policy()))
	return slices.ContainsFunc(rules.Policy().GetRules(), func(rule *metav1.Rule) bool {
		return policy.RoleHas(rule.GetRole(), policy.Administer) && slices.Contains(rule.GetRepositories(), policy.Everything) &&
			slices.ContainsFunc(members.expand(rule.GetWho()), func(who string) bool {
				return r.accounts.disabled[who] == nil && !strings.HasPrefix(who, policy.KindGroup) && r.accounts.obstacle(who) == ""
			})
	})
}

// losses tells what the end of the rule initial takes from each user of the htpasswd file.
func (r review) losses() (out []*adminv1.RightsLoss) {
	if !hasInitial(r.before) || hasInitial(r.after) {
		return nil
	}
	alike := map[string]*adminv1.RightsLoss{}
	for _, user := range r.accounts.users {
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
		if len(keeps) == namedBound {
			keeps = append(keeps, "more")
			break
		}
		words := rule.GetRole() + " on " + some(rule.GetRepositories())
		if len(rule.GetTags()) > 0 {
			words += " (tags " + some(rule.GetTags()) + ")"
		}
		keeps = append(keeps, words)
	}
	loss.Keeps = strings.Join(distinct(keeps), "; ")
	return loss
}
