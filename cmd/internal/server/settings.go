package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	settingsInterval = time.Minute
	// settingsGrace is how long settings may differ before that is a problem. It leaves time for a rolling restart.
	settingsGrace = 10 * time.Minute
)

// settingsTiming holds settingsInterval and settingsGrace. A test with several nodes shortens them, because it cannot simulate time.
type settingsTiming struct{ interval, grace time.Duration }

// watchSettings reports the differences that outlast settingsGrace as problems of the job, until ctx is done. find returns a
// message for each difference, under a key that stays the same while the difference lasts.
func (r *registry) watchSettings(ctx context.Context, find func(context.Context) map[string]string) error {
	since := map[string]time.Time{}
	for {
		found := find(ctx)
		maps.DeleteFunc(since, func(key string, _ time.Time) bool { return found[key] == "" })
		var problems []error
		for _, key := range slices.Sorted(maps.Keys(found)) {
			since[key] = cmp.Or(since[key], time.Now())
			if time.Since(since[key]) >= r.settingsWatch.grace {
				problems = append(problems, errors.New(found[key]))
			}
		}
		delay := pace.Next(r.settingsWatch.interval)
		health.Done(ctx, errors.Join(problems...), time.Now().Add(delay))
		if !pace.Sleep(ctx, delay) {
			return nil
		}
	}
}

// memberDifferences compares the settings of the members with each other, and with those that a failover has kept.
func (r *registry) memberDifferences(ctx context.Context) map[string]string {
	var members []*adminv1.Member
	for _, m := range r.node.Status(ctx).Members {
		members = append(members, memberToProto(m))
	}
	found := r.doctor.SettingDifferences(ctx, members)
	system, _ := r.node.System() // other checks report an unreadable state
	if s := system.GetSettings(); s.GetInherited() {
		found["failover"] = fmt.Sprintf("the former primary site was stricter than this configuration, and its rules stay in force: "+
			"on all nodes, set auth.local.requiretotp to %s, auth.local.disabled to %t, projects.forbidpublic to %t "+
			"and projects.forbidanonymouspush to %t, and restart them. A second restart can then relax these settings",
			s.GetRequireTotp(), s.GetLocalDisabled(), s.GetForbidPublic(), s.GetForbidAnonymousPush())
	}
	return found
}

// watchSharedSettings is the leader job that compares the members' settings, and keeps the record for standbys current.
func (r *registry) watchSharedSettings(ctx context.Context, lead cluster.Leadership) error {
	return r.watchSettings(ctx, func(ctx context.Context) map[string]string {
		err := r.recordSettings(ctx, lead.Term)
		found := r.memberDifferences(ctx)
		if err != nil {
			found["record"] = "record the security settings for standbys: " + err.Error()
		}
		return found
	})
}

// recordSettings repeats the term's OpenTerm if the recorded security settings are outdated. The htpasswd file can change during a
// term, and a term that began before the upgrade was finalized has recorded none.
func (r *registry) recordSettings(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, settingsInterval)
	defer cancel()
	settings := r.cfg.ForCluster(nil, r.metrics, r.log).Settings
	settings.Security = r.comparedSettings()
	outdated := false
	err := r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		recorded := v.Access().SecuritySettings()
		differs := func(s *metav1.NamedSetting) bool { return recorded[s.GetName()] != s.GetValue() }
		outdated = v.Access().Identities() == nil && slices.ContainsFunc(settings.GetSecurity(), differs)
		return nil
	})
	if err != nil || !outdated {
		return err
	}
	open := &metav1.OpenTerm{Term: term, NodeId: r.node.ID(), Settings: settings}
	_, err = r.ledger.Propose(ctx, &metav1.Command{Envelope: &metav1.Envelope{}, Kind: &metav1.Command_OpenTerm{OpenTerm: open}})
	return err
}

// watchOwnSettings is the job that compares the settings in use with the node's files and, on a standby, with the primary site.
func (r *registry) watchOwnSettings(ctx context.Context) error {
	return r.watchSettings(ctx, func(ctx context.Context) map[string]string {
		found := r.primaryDifferences(ctx)
		if changed := r.needRestart.Load(); changed != nil && len(*changed) > 0 {
			found["restart"] = doctor.RestartAdvice(*changed)
		}
		return found
	})
}

// primaryDifferences returns a message for each security setting in which a standby differs from its primary site.
func (r *registry) primaryDifferences(ctx context.Context) map[string]string {
	found := map[string]string{}
	if r.isMember() {
		return found
	}
	settings := r.comparedSettings()
	_ = r.standby.View(ctx, meta.Read{}, func(v *meta.View) error { // the job standby reports a state that cannot be served
		primary := v.Access().SecuritySettings()
		for _, own := range settings {
			name := own.GetName()
			if value, known := primary[name]; known && value != own.GetValue() {
				found[name] = fmt.Sprintf("%s is %q on this standby node, and %q at the primary site: make it the same at both sites",
					name, own.GetValue(), value)
			}
		}
		return nil
	})
	return found
}

func (r *registry) securitySettings() []*metav1.NamedSetting {
	if r.settings.First == nil {
		return nil
	}
	return r.settings.First.Security()
}

// comparedSettings returns securitySettings and the digest of the htpasswd entries. The digest's name identifies its key, so that
// sites do not compare it in the middle of a rotation of the cluster secret.
func (r *registry) comparedSettings() []*metav1.NamedSetting {
	settings := r.securitySettings()
	if !r.cfg.Auth.Has("htpasswd") {
		return settings
	}
	name := "the htpasswd file (hashed with the cluster secret " + r.trust.SecretIDs()[0] + ")"
	return append(settings, &metav1.NamedSetting{Name: name, Value: r.htpasswdDigest()})
}

// htpasswdDigest describes the loaded htpasswd entries. Guesses cannot be tested against it without the cluster secret.
func (r *registry) htpasswdDigest() string {
	lines := r.auth.HtpasswdEntries()
	if len(lines) == 0 {
		return "no users"
	}
	return fmt.Sprintf("%d users (digest %.8s)", len(lines), r.trust.Fingerprint("htpasswd entries", []byte(strings.Join(lines, "\n"))))
}
