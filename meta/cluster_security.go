package meta

import (
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// totpLevels has the values of Settings.require_totp, from the most lenient to the strictest.
var totpLevels = []string{"none", "admins", "all"}

func stricterTOTP(a, b string) string {
	if slices.Index(totpLevels, b) > slices.Index(totpLevels, a) {
		return b
	}
	return a
}

// TOTPLevel returns the stricter of a node's own auth.local.requiretotp and the cluster's.
func (a Access) TOTPLevel(own string) string {
	return stricterTOTP(own, a.system.GetSettings().GetRequireTotp())
}

// InheritsLocalDisabled reports whether the primary site's auth.local.disabled applies, on a standby or after a restore. Otherwise
// only a node's own setting applies, so that an operator can allow local logins on one node while the identity provider is down.
func (a Access) InheritsLocalDisabled(standby bool) bool {
	settings := a.system.GetSettings()
	leaderLacksIt := settings.GetInherited() && !slices.ContainsFunc(settings.GetSecurity(), func(s *metav1.NamedSetting) bool {
		return s.GetName() == "auth.local.disabled" && s.GetValue() == "true"
	})
	return settings.GetLocalDisabled() && (standby || leaderLacksIt || awaitsFirstLeader(a.system))
}

// awaitsFirstLeader reports whether no term has been opened since a restore or a failover.
func awaitsFirstLeader(system *metav1.System) bool {
	return system.GetRestored() != nil && system.GetLeader() == ""
}

// SecuritySettings returns the security settings of the leader's configuration, by name. It is empty before version 12.
func (a Access) SecuritySettings() map[string]string {
	out := map[string]string{}
	for _, s := range a.system.GetSettings().GetSecurity() {
		out[s.GetName()] = s.GetValue()
	}
	return out
}

// RecordsLogin reports whether the command version records the settings that RequiresLogin reads.
func (a Access) RecordsLogin() bool { return a.system.GetVersion() >= version12 }

// RequiresLogin reports whether the leader's configuration is known to have a login method.
func (a Access) RequiresLogin() bool {
	return slices.ContainsFunc(a.system.GetSettings().GetSecurity(), func(s *metav1.NamedSetting) bool {
		return s.GetName() == "auth" && s.GetValue() != "none"
	})
}

// inheritsSafeguards reports whether the stored settings come from the cluster that this one was restored from.
func (t cluster) inheritsSafeguards() bool {
	system := t.tx.system
	return system.GetVersion() >= version12 && (awaitsFirstLeader(system) || system.GetSettings().GetInherited())
}

// inheritSafeguards makes s at least as strict as the stored settings. The inheritance ends once a leader's own are that strict.
func inheritSafeguards(s *metav1.Settings, system *metav1.System) {
	own, former := proto.CloneOf(s), system.GetSettings()
	s.RequireTotp = stricterTOTP(s.GetRequireTotp(), former.GetRequireTotp())
	s.LocalDisabled = s.GetLocalDisabled() || Access{system: system}.InheritsLocalDisabled(false)
	s.ForbidPublic = s.GetForbidPublic() || former.GetForbidPublic()
	if !s.GetForbidPublic() { // which includes pushes
		s.ForbidAnonymousPush = s.GetForbidAnonymousPush() || former.GetForbidAnonymousPush()
	}
	s.Inherited = !proto.Equal(s, own)
}

// copySafeguards replaces the safeguards and the recorded security settings of s.
func copySafeguards(s, from *metav1.Settings) {
	s.RequireTotp, s.LocalDisabled = from.GetRequireTotp(), from.GetLocalDisabled()
	s.ForbidPublic, s.ForbidAnonymousPush = from.GetForbidPublic(), from.GetForbidAnonymousPush()
	s.Security, s.Inherited = from.GetSecurity(), from.GetInherited()
}
