package meta

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeRemote        byte = 0x64 // name remote -> Remote
	rangeRemoteUser    byte = 0x65 // name remote, name user -> nothing: a proxy or a mirror that uses the remote
	rangeRevokedLogin  byte = 0x66 // name scope, name issuer, u64 period of the name -> Stamp of a revocation, with the issuer as actor
	rangeRevokedRemote byte = 0x67 // name remote, u64 revision -> Remote at the revocation of one of its secrets
)

// remoteFeature declares the commands, key ranges and events of remote registries.
var remoteFeature = feature{
	commands: []commandSpec{
		command(version8, mayPutRemote, withChange(remotes.put)),
		command(version8, mayRemoveRemote, withChange(remotes.remove)),
		command(version8, nodesOnly, withChange(remotes.reseal)),
	},
	ranges: []keyRange{
		{rangeRemote, "remote", restoreKeep},
		{rangeRemoteUser, "remote user", restoreKeep},
		{rangeRevokedLogin, "revoked login", restoreDrop}, // a restore applies the rows of the newest state
		{rangeRevokedRemote, "revoked remote", restoreNewest},
	},
	actions: actionNames{
		metav1.Action_ACTION_ADD_REMOTE:    "remote.add",
		metav1.Action_ACTION_CHANGE_REMOTE: "remote.change",
		metav1.Action_ACTION_REMOVE_REMOTE: "remote.remove",
	},
}

func mayPutRemote(t accounts, c *metav1.PutRemote) error {
	return t.may(policy.Administer, RemoteOwners(c.GetRemote().GetName()))
}

func mayRemoveRemote(t accounts, c *metav1.RemoveRemote) error {
	return t.may(policy.Administer, RemoteOwners(c.GetName()))
}

const (
	// Limits of the remotes that are registry-wide and in one project, and of the size of a remote in bytes.
	maxRemotes, maxProjectRemotes, maxRemoteBytes = 1000, 20, 32 << 10
	// maxUsersListed limits the users of a remote that are listed.
	maxUsersListed = 10
)

var remoteKind = namedKind{rangeRemote, metav1.Noun_NOUN_REMOTE, "remotes", maxProjectRemotes, maxRemotes}

// RemoteOwners returns the repository pattern whose admins own the named remote.
func RemoteOwners(name string) string {
	return name[:strings.IndexByte(name, '/')+1] + policy.Everything
}

// ParseRemoteName validates a remote's name, which is NAME or PROJECT/NAME. The error never quotes a URL, which may
// contain a password.
func ParseRemoteName(name string) error {
	project, base, ok := strings.Cut(name, "/")
	switch {
	case strings.ContainsAny(name, ":@"):
		return invalid(metav1.Noun_NOUN_REMOTE, "name of the remote: got a URL or an image, expected NAME or PROJECT/NAME")
	case len(name) > maxName, !isComponent(project), ok && !isComponent(base):
		return invalid(metav1.Noun_NOUN_REMOTE,
			"name of the remote: got %.80q, expected NAME or PROJECT/NAME, of lower-case letters and digits with . _ or - between them",
			name)
	}
	return nil
}

// Remote returns a remote, or KIND_UNKNOWN.
func (v *View) Remote(name string) (*metav1.Remote, error) {
	if row := v.remote(name); row != nil || v.err != nil {
		return row, v.err
	}
	return nil, noRemote(name)
}

// Remotes returns all remotes, sorted by name.
func (v *View) Remotes() (all []*metav1.Remote, err error) {
	v.scan(prefixKey(nil, rangeRemote), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Remote{})
		return v.decode(k, value, all[len(all)-1])
	})
	return all, v.err
}

// RemotesFor returns the registry-wide remotes and then those of a project. If project is empty, it returns all remotes.
func (v *View) RemotesFor(project string) (all []*metav1.Remote, err error) {
	if project == "" {
		return v.Remotes()
	}
	for _, name := range append(v.namesIn(rangeRemote, ""), v.namesIn(rangeRemote, project)...) {
		all = append(all, v.remote(name))
	}
	return all, v.err
}

// ResolveRemote returns the full name of the caller's remote that a name selects, which may lack its project. The name of a shared
// remote always selects that remote.
func (v *View) ResolveRemote(rights policy.Rights, name string) (string, error) {
	return v.resolveName(remoteKind, rights, name, func(full string) bool {
		row := v.remote(full)
		return row != nil && (row.GetShared() || rights.Allows(policy.Administer, RemoteOwners(full)))
	})
}

// RemoteUsers returns the first ten mirrors and proxies that use a remote, such as "mirror team/dr".
func (v *View) RemoteUsers(name string) ([]string, error) { return v.remoteUsers(name), v.err }

func noRemote(name string) error {
	return unknown(metav1.Noun_NOUN_REMOTE, "remote %.80q: not found: see `pontoon remote list`", name)
}

func (r *rows) remote(name string) *metav1.Remote {
	if row := (&metav1.Remote{}); r.read(nameKey(nil, rangeRemote, name), row) {
		return row
	}
	return nil
}

func (r *rows) remoteUsers(name string) (users []string) {
	prefix := nameKey(nil, rangeRemoteUser, name)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		user, _ := cutName(k[len(prefix):])
		users = append(users, user)
		return len(users) < maxUsersListed
	})
	return users
}

// remoteUsersWith returns the names of all users of a remote that have a prefix, such as "mirror ", without the prefix.
func (r *rows) remoteUsersWith(name, kind string) (users []string) {
	prefix := append(nameKey(nil, rangeRemoteUser, name), kind...)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		user, _ := cutName(k[len(prefix):])
		users = append(users, user)
		return true
	})
	return users
}

// mayUseRemote checks whether the actor may use a remote for a proxy or mirror of a project, or of the cluster if project
// is empty. A project's remote can be used only for that project, by any actor, because the project's admins can point it
// anywhere.
func (t *change) mayUseRemote(name, project string) error {
	row, owners := t.remote(name), RemoteOwners(name)
	switch isOwner := t.rights.Allows(policy.Administer, owners); {
	case row == nil, !isOwner && !row.GetShared():
		return noRemote(name)
	case owners != policy.Everything && owners != project+"/"+policy.Everything:
		return invalid(metav1.Noun_NOUN_REMOTE,
			"remote %s: belongs to a project, and can be used only for %s: create another remote", name, owners)
	case project == "" && !isOwner:
		return noRemote(name)
	}
	return nil
}

// useRemote prevents the deletion of a remote until releaseRemote is called. user is also displayed, as in "mirror
// team/dr".
func (t *change) useRemote(name, user string) { t.putEmpty(remoteUserKey(name, user)) }

func (t *change) releaseRemote(name, user string) { t.del(remoteUserKey(name, user)) }

func remoteUserKey(name, user string) []byte {
	return addName(nameKey(nil, rangeRemoteUser, name), user)
}

// remotes implements the commands for remotes.
type remotes struct{ tx *change }

func (t remotes) put(c *metav1.PutRemote) (*metav1.Result, error) {
	row := &metav1.Remote{}
	proto.Merge(row, c.GetRemote())
	name, action := row.GetName(), metav1.Action_ACTION_CHANGE_REMOTE
	if err := ParseRemoteName(name); err != nil {
		return nil, err
	}
	old := t.tx.remote(name)
	switch owners := RemoteOwners(name); {
	case proto.Size(row) > maxRemoteBytes:
		return nil, tooLarge(metav1.Noun_NOUN_REMOTE,
			"remote %s: has more than %d bytes with its password and its certificates", name, maxRemoteBytes)
	case row.GetShared() && owners != policy.Everything:
		return nil, invalid(metav1.Noun_NOUN_REMOTE,
			"remote %s: belongs to a project, and only a remote of the cluster can be shared", name)
	case old != nil && c.GetRevision() == 0:
		return nil, conflict(metav1.Noun_NOUN_REMOTE,
			"remote %s: already exists: change it with `pontoon remote update %[1]s` and the flags to change, or choose another name", name)
	case old.GetChanged().GetIndex() != c.GetRevision(), old.GetChanged().GetIndex() == t.tx.index:
		return nil, conflict(metav1.Noun_NOUN_REMOTE, "remote %s: was changed or deleted concurrently: try again", name)
	case old == nil:
		if err := t.tx.checkRoom(remoteKind, name); err != nil {
			return nil, err
		}
		action = metav1.Action_ACTION_ADD_REMOTE
	}
	if err := t.mayUseNodeCredentials(old, row); err != nil {
		return nil, err
	}
	t.recordIssuers(old, row)
	row.Changed = t.tx.stamp()
	t.recordRevocation(old, row)
	t.tx.put(nameKey(nil, rangeRemote, name), row)
	t.tx.event(&metav1.Event{Action: action, Repository: RemoteOwners(name), Subject: t.eventSubject(row)})
	return nil, nil
}

func (t remotes) remove(c *metav1.RemoveRemote) (*metav1.Result, error) {
	name := c.GetName()
	if t.tx.remote(name) == nil {
		return nil, noRemote(name)
	}
	if users := t.tx.remoteUsers(name); len(users) > 0 {
		kinds := strings.NewReplacer("mirror ", "replication rule ", "proxy ", "cache ") // the stored prefixes cannot change
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_REMOTE,
			"remote %s: is used by %s: delete those first", name, kinds.Replace(strings.Join(users, ", ")))
	}
	if err := t.tx.mayDropRemoteLogin(t.tx.remote(name)); err != nil {
		return nil, err
	}
	t.drop(name)
	return nil, nil
}

func (t remotes) drop(name string) {
	t.tx.del(nameKey(nil, rangeRemote, name))
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REMOVE_REMOTE, Repository: RemoteOwners(name), Subject: name})
}

func (t remotes) reseal(c *metav1.ResealRemote) (*metav1.Result, error) {
	for _, rowKey := range [][]byte{nameKey(nil, rangeRemote, c.GetName()), revokedRemoteKey(c.GetName(), c.GetRevision())} {
		row := &metav1.Remote{}
		if !t.tx.read(rowKey, row) || row.GetChanged().GetIndex() != c.GetRevision() {
			continue
		}
		row.Sealed = c.GetSealed()
		key := c.GetSealedClientKey()
		if len(key) > 0 && row.GetClientCertificate() != nil && t.tx.system.GetVersion() >= version10 {
			row.ClientCertificate.SealedKey = key
		}
		t.tx.put(rowKey, row)
	}
	return nil, nil
}
