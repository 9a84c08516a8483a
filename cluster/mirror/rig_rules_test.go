package mirror_test

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ruleOption changes a setting of a rule.
type ruleOption func(*metav1.CreateMirror)

func paused(c *metav1.CreateMirror)          { c.Paused = true }
func withDeletions(c *metav1.CreateMirror)   { c.Rule.Deletes = true }
func withEvents(c *metav1.CreateMirror)      { c.Rule.Events = true }
func withoutEvents(c *metav1.CreateMirror)   { c.Rule.Events = false }
func everyMinute(c *metav1.CreateMirror)     { c.Rule.Schedule = "* * * * *" }
func overwriteAlways(c *metav1.CreateMirror) { c.Rule.Overwrite = metav1.Overwrite_OVERWRITE_ALWAYS }
func overwriteNever(c *metav1.CreateMirror)  { c.Rule.Overwrite = metav1.Overwrite_OVERWRITE_NEVER }

func schedule(cron string) ruleOption {
	return func(c *metav1.CreateMirror) { c.Rule.Schedule = cron }
}

func bandwidth(bytesPerSecond int64) ruleOption {
	return func(c *metav1.CreateMirror) { c.Rule.BytesPerSecond = bytesPerSecond }
}

func onlyTags(patterns ...string) ruleOption {
	return func(c *metav1.CreateMirror) { c.Rule.Tags = patterns }
}

func exceptTags(patterns ...string) ruleOption {
	return func(c *metav1.CreateMirror) { c.Rule.ExceptTags = patterns }
}

// pushRule returns a rule that copies after every push. target is REMOTE:PATTERN, or REMOTE: to keep the names.
func pushRule(source, target string, options ...ruleOption) *metav1.CreateMirror {
	name, pattern, _ := strings.Cut(target, ":")
	return applyOptions(&metav1.MirrorRule{Events: true, Repositories: source, Remote: name, RemoteRepositories: cmp.Or(pattern, source)}, options)
}

// pullRule returns a rule that copies from a remote. source has the form of pushRule's target.
func pullRule(source, target string, options ...ruleOption) *metav1.CreateMirror {
	name, pattern, _ := strings.Cut(source, ":")
	return applyOptions(&metav1.MirrorRule{Pull: true, Repositories: target, Remote: name, RemoteRepositories: cmp.Or(pattern, target)}, options)
}

func applyOptions(rule *metav1.MirrorRule, options []ruleOption) *metav1.CreateMirror {
	c := &metav1.CreateMirror{Rule: rule}
	for _, apply := range options {
		apply(c)
	}
	return c
}

// doAsUser is like do, on behalf of rig.as.
func (rig *mirrorRig) doAsUser(format string, args ...any) uint64 {
	rig.t.Helper()
	return rig.do(`envelope {actor {name: %q subject: "user:%[1]s" method: "htpasswd"}} %s`, rig.as, fmt.Sprintf(format, args...))
}

func (rig *mirrorRig) create(name string, c *metav1.CreateMirror) {
	rig.t.Helper()
	rig.must(rig.m.Check(c.GetRule()))
	rig.doAsUser(`create_mirror {name: %q %s}`, name, c)
}

func (rig *mirrorRig) update(name string, options ...ruleOption) {
	rig.t.Helper()
	m := rig.status(name)
	rig.doAsUser(`update_mirror {name: %q rule_revision: %d %s}`, name, m.GetRuleRevision(), applyOptions(proto.CloneOf(m.GetRule()), options))
}

func (rig *mirrorRig) pause(name string) {
	rig.t.Helper()
	rig.doAsUser(`steer_mirror {name: %q steering: STEERING_PAUSE}`, name)
}

func (rig *mirrorRig) resume(name string) {
	rig.t.Helper()
	rig.doAsUser(`steer_mirror {name: %q steering: STEERING_RESUME}`, name)
	rig.wantState(name, "active")
}

// startRun requests a run, and returns the log index of the request.
func (rig *mirrorRig) startRun(name string) uint64 {
	rig.t.Helper()
	return rig.doAsUser(`steer_mirror {name: %q steering: STEERING_RUN}`, name)
}

// completeRun requests a run, and returns the rule's status after it.
func (rig *mirrorRig) completeRun(name string) *adminv1.Mirror {
	rig.t.Helper()
	request := rig.startRun(name)
	for range 60 {
		time.Sleep(time.Second)
		if m := rig.status(name); m.GetLastRun().GetAnswers() >= request {
			return m
		}
	}
	rig.t.Fatalf("the run did not end within a minute: %v", rig.status(name))
	return nil
}

// run completes a run that must succeed.
func (rig *mirrorRig) run(name string) *metav1.MirrorCount {
	rig.t.Helper()
	m := rig.completeRun(name)
	if m.GetFailed() > 0 || m.GetState() != "active" {
		rig.t.Fatalf("the run failed: %v", m)
	}
	return m.GetLastRun().GetCount()
}

// runWithFailures completes a run that must leave failed tasks.
func (rig *mirrorRig) runWithFailures(name string) *adminv1.Mirror {
	rig.t.Helper()
	m := rig.completeRun(name)
	if m.GetFailed() == 0 {
		rig.t.Errorf("no task failed: %v", m)
	}
	return m
}

func (rig *mirrorRig) status(name string) *adminv1.Mirror {
	rig.t.Helper()
	v := rig.State().View()
	defer v.Close()
	row, err := v.Mirrors().Named(name)
	rig.must(err)
	m, err := rig.m.Describe(v, row)
	rig.must(err)
	return m
}

func (rig *mirrorRig) advice() string {
	v := rig.State().View()
	defer v.Close()
	advice, err := rig.m.Advice(v)
	rig.must(err)
	return strings.Join(advice, "\n")
}

// wantState checks the state of a rule, and that the reason contains all the texts.
func (rig *mirrorRig) wantState(name, state string, reason ...string) {
	rig.t.Helper()
	m := rig.status(name)
	rig.wantEqual(m.GetState(), state)
	rig.wantContains(m.GetReason(), reason...)
}

// wantIdle checks that a rule is active, and has neither queued events nor failed tasks.
func (rig *mirrorRig) wantIdle(name string) {
	rig.t.Helper()
	m := rig.status(name)
	isBehind := m.GetEventsBehind() > 0 || m.GetMoreBehind() || m.GetLag().AsDuration() > 0
	if m.GetState() != "active" || isBehind || m.GetFailed() > 0 {
		rig.t.Errorf("the rule is not idle: %v", m)
	}
}

// wantSetbacks checks that the errors of a rule's failed tasks contain all the texts.
func (rig *mirrorRig) wantSetbacks(name string, texts ...string) {
	rig.t.Helper()
	v := rig.State().View()
	defer v.Close()
	setbacks, err := v.Mirrors().Setbacks(name)
	rig.must(err)
	var reasons []string
	for _, s := range setbacks {
		reasons = append(reasons, s.GetReason())
	}
	rig.wantContains(strings.Join(reasons, "\n"), texts...)
}

// verify compares both sides of a rule, and checks that the differences, as lines of "REPOSITORY TAG KIND", contain all the texts.
func (rig *mirrorRig) verify(name string, texts []string) (result *adminv1.VerifyMirrorResponse) {
	rig.t.Helper()
	v := rig.State().View()
	defer v.Close()
	row, err := v.Mirrors().Named(name)
	rig.must(err)
	rig.must(rig.m.Verify(rig.t.Context(), v, row, false, func(next *adminv1.VerifyMirrorResponse) error {
		differences := append(result.GetDifferences(), next.GetDifferences()...)
		result = proto.CloneOf(next)
		result.Differences = differences
		return nil
	}))
	var lines strings.Builder
	for _, d := range result.GetDifferences() {
		fmt.Fprintln(&lines, d.GetRepository(), d.GetTag(), d.GetKind())
	}
	rig.wantContains(lines.String(), texts...)
	return result
}

// wantVerified is like verify, and checks that the target has all images of the source.
func (rig *mirrorRig) wantVerified(name string, texts ...string) *adminv1.VerifyMirrorResponse {
	rig.t.Helper()
	result := rig.verify(name, texts)
	if result.GetDifferent() > 0 {
		rig.t.Fatalf("the target differs from the source: %v", result)
	}
	return result
}

// wantDifferent is like verify, and checks that the target differs from the source.
func (rig *mirrorRig) wantDifferent(name string, texts ...string) *adminv1.VerifyMirrorResponse {
	rig.t.Helper()
	result := rig.verify(name, texts)
	if result.GetDifferent() == 0 {
		rig.t.Fatalf("the target does not differ from the source: %v", result)
	}
	return result
}
