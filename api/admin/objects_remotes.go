package admin

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// remoteComparer is the optional part of Remotes that compares a spec with a stored remote.
type remoteComparer interface {
	Remotes
	NormalizeSpec(*adminv1.RemoteSpec) error
	Spec(row *metav1.Remote, hash func(purpose string, secret []byte) string) *adminv1.RemoteSpec
	HasSecret(row *metav1.Remote, field, value string) bool
}

func remoteObjects(c Config) objectFeature {
	remotes, ok := c.Remotes.(remoteComparer)
	if !ok || c.Fingerprint == nil {
		return objectFeature{}
	}
	k := remoteObjectKind{remotes, c.Fingerprint}
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_REMOTE: k},
		stages: []objectStage{
			{orderSettings, k.write},
			deleteEach(orderCleanup, metav1.ObjectKind_OBJECT_KIND_REMOTE, func(name string) *metav1.Command {
				return &metav1.Command{Kind: &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: name}}}
			}),
		},
	}
}

type remoteObjectKind struct {
	remotes     remoteComparer
	fingerprint func(purpose string, secret []byte) string
}

func (k remoteObjectKind) normalize(o *adminv1.Object) error {
	if err := meta.ParseRemoteName(o.GetName()); err != nil {
		return inField("name", err)
	}
	if o.GetRemote().GetShared() && meta.RemoteOwners(o.GetName()) != policy.Everything {
		return invalidField(metav1.Noun_NOUN_REMOTE, "shared", "only a registry-wide remote can be shared")
	}
	return k.remotes.NormalizeSpec(o.GetRemote())
}

func (k remoteObjectKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	rows, err := v.RemotesFor(first)
	for _, row := range rows {
		if strings.HasPrefix(row.GetName(), first) {
			out = append(out, &adminv1.Object{
				Name: row.GetName(),
				Spec: &adminv1.Object_Remote{Remote: k.remotes.Spec(row, k.fingerprint)},
			})
		}
	}
	return out, err
}

func (remoteObjectKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (remoteObjectKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }

func (k remoteObjectKind) sameSecret(v *meta.View, name, field, value string) (bool, error) {
	row, err := v.Remote(name)
	return err == nil && k.remotes.HasSecret(row, field, value), err
}

func (k remoteObjectKind) write(ctx context.Context, p *objectPlan) (err error) {
	changes, rows := p.upserts(metav1.ObjectKind_OBJECT_KIND_REMOTE), map[string]*metav1.Remote{}
	for _, c := range changes {
		rows[c.name] = &metav1.Remote{Name: c.name}
		if c.stored != nil {
			if rows[c.name], err = p.view.Remote(c.name); err != nil {
				return err
			}
		}
	}
	p.prepareAndRun(changes, func(c *objectChange) (*metav1.Command, error) {
		settings, err := remoteSettings(c)
		if err != nil { // a stored secret cannot be kept
			return nil, conflictIf(c.stored != nil, err)
		}
		row, err := k.remotes.Prepare(ctx, rows[c.name], settings)
		return &metav1.Command{
			Kind: &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: row, Revision: rows[c.name].GetChanged().GetIndex()}},
		}, err
	})
	return nil
}

// remoteSettings returns the settings that replace everything in a remote, except the stored secrets that the change keeps.
func remoteSettings(c *objectChange) (*adminv1.RemoteSettings, error) {
	want, stored := c.want.GetRemote(), c.stored.GetRemote()
	s := &adminv1.RemoteSettings{
		Url: &want.Url, User: &want.User, Password: supplied(want.GetPassword()), Ca: &want.Ca, Shared: &want.Shared,
		RequestsPerSecond: &want.RequestsPerSecond, BytesPerSecond: &want.BytesPerSecond,
		Ecr: &want.Ecr, AwsRegion: &want.AwsRegion, AwsRole: &want.AwsRole, AwsExternalId: supplied(want.GetAwsExternalId()),
		ClientCertificate: &want.ClientCertificate, ClientKey: supplied(want.GetClientKey()),
	}
	switch {
	case want.GetUser() == "":
		s.Password = new("")
	case s.GetPassword() != "":
	case s.Password != nil || stored.GetPassword() == nil:
		return nil, invalidField(metav1.Noun_NOUN_REMOTE, "password", "is required with a user")
	case c.changes("url", "user"):
		return nil, invalidField(metav1.Noun_NOUN_REMOTE, "password",
			"the stored password is not reused for a different URL or user: supply its value")
	}
	switch {
	case want.GetClientCertificate() == "", s.GetClientKey() != "":
	case s.ClientKey != nil || stored.GetClientKey() == nil:
		return nil, invalidField(metav1.Noun_NOUN_REMOTE, "client_key", "is required with a client certificate")
	case c.changes("url", "client_certificate"):
		return nil, invalidField(metav1.Noun_NOUN_REMOTE, "client_key",
			"the stored key is not reused for a different URL or certificate: supply its value")
	default:
		s.ClientCertificate = nil
	}
	return s, nil
}

// checkRemoteExists returns an error unless the plan has left a remote of that name which the caller may know of. Unlike the
// commands for mirrors, objects never omit a remote's project, so that a file means the same for every caller.
func (p *objectPlan) checkRemoteExists(name, project string) error {
	known := func(name string) bool {
		row, _ := p.view.Remote(name) // running the command reports a read error
		return row != nil && (row.GetShared() || p.view.rights.Allows(policy.Administer, meta.RemoteOwners(name)))
	}
	switch {
	case known(name):
		return nil
	case project != "" && known(project+"/"+name):
		return invalid(metav1.Noun_NOUN_REMOTE, "%s is not a registry-wide remote: write %s/%[1]s", name, project)
	}
	return invalid(metav1.Noun_NOUN_REMOTE, "no remote is named %s: add it to the input, or see `pontoon remote list`", name)
}

func checkRemoteName(name string) error {
	if name == "" {
		return invalid(metav1.Noun_NOUN_REMOTE, "expected the name of a remote")
	}
	return meta.ParseRemoteName(name)
}
