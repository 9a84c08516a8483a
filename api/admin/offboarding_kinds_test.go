package admin

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	revokeRoot = "{'subject':'user:root','action':'OFFBOARD_ACTION_DISABLE','revoke':true}"
	anySHA256  = "0123456789abcdef0123456789abcdef"
	putRemote  = `put_remote {remote {name: "pay/r" url: "https://r.test" `
)

// credentialKind is a kind of credential that the user root can issue.
type credentialKind struct {
	// fields are the stored fields that hold the credential.
	fields []string
	issue  func(f *accessFixture)
	// listed is a part of DescribeUser's response while the credential is valid.
	listed string
	// warning is set if only a person can end the credential, and is a part of the warning that says how.
	warning string
}

var credentialKinds = map[string]credentialKind{
	"personal token": {
		fields: []string{"Secret.sha256"}, listed: "laptop",
		issue: func(f *accessFixture) { f.want("root", "CreateToken", "{'description':'laptop'}") },
	},
	"robot secret": {
		fields: []string{"Secret.sha256"}, listed: "'kind':'secret','name':'pay/ci'",
		issue: func(f *accessFixture) {
			f.want("root", "CreateProject", "{'project':'pay'}")
			f.want("root", "CreateRobot", "{'name':'pay/ci','role':'viewer'}")
		},
	},
	"session": {
		fields: []string{"Session.sha256"}, listed: "'sessions':[",
		issue: func(f *accessFixture) {
			f.mustCommand("root", `open_session {session {sha256: "`+anySHA256+`" expires: 9000000000000000000}}`)
		},
	},
	"trust mapping": {
		fields: []string{"Robot.trust"}, listed: "'kind':'trust','name':'ci'",
		issue: func(f *accessFixture) {
			f.want("root", "ApplyPolicy",
				"{'sections':['robots'],'policy':{'robots':[{'name':'hidden'},"+
					"{'name':'ci','trust':[{'issuer':'ci','claims':[{'name':'owner_id','values':['7']}]}]}]}}")
		},
	},
	"invitation link": {
		fields: []string{"PasswordLink.sha256"}, listed: "'kind':'link','name':'new'",
		issue: func(f *accessFixture) { f.want("root", "CreateUser", "{'name':'new'}") },
	},
	"reset link": {
		fields: []string{"PasswordLink.sha256"}, listed: "'kind':'link','name':'new'",
		issue: func(f *accessFixture) {
			f.want("socket", "CreateUser", "{'name':'new','password':'p'}")
			f.want("root", "ResetPassword", "{'name':'new'}")
		},
	},
	"link of a disabled user": {
		fields: []string{"PasswordLink.sha256"}, listed: "'kind':'link','name':'new'",
		issue: func(f *accessFixture) {
			f.want("socket", "CreateUser", "{'name':'new','password':'p'}")
			f.mustCommand("socket", `disable_subject {subject: "user:new" disabled: true}`)
			f.want("root", "ResetPassword", "{'name':'new'}")
		},
	},
	"used link": {
		fields: []string{"Password.sealed", "Totp.sealed", "Totp.recovery_sha256"},
		listed: "'kind':'user','name':'new'", warning: "created or reset (check that the right person has each account): new",
		issue: func(f *accessFixture) {
			f.want("socket", "CreateUser", "{'name':'new','password':'p'}")
			f.want("root", "ResetPassword", "{'name':'new'}")
			password := &metav1.Password{Scheme: "bcrypt$10", Sealed: []byte("x")}
			redeem := &metav1.RedeemLink{Subject: "user:new", LinkSha256: make([]byte, len(anySHA256)), Password: password}
			f.propose(f.t, &metav1.Command{Kind: &metav1.Command_RedeemLink{RedeemLink: redeem}})
		},
	},
	"webhook": {
		fields: []string{"Webhook.maker", "Webhook.sealed"}, listed: "'name':'pay/w','detail':'pay/**','owner':'user:root','state':'active'",
		issue: func(f *accessFixture) { f.createWebhook("root", "pay/w") },
	},
	"replication rule": {
		fields: []string{"Mirror.maker"}, listed: "'name':'pay/m','detail':'pay/**','owner':'user:root','state':'active'",
		issue: func(f *accessFixture) {
			f.mustCommand("root", putRemote+"}}")
			f.mustCommand("root", `create_mirror {name: "pay/m" rule {repositories: "pay/**" remote: "pay/r" remote_repositories: "pay/**"}}`)
		},
	},
	"password of a remote": {
		fields: []string{"Remote.sealed"}, listed: "'kind':'remote','name':'pay/r'",
		issue: func(f *accessFixture) {
			f.mustCommand("root", putRemote+`user: "u" sealed: "x"}}`)
			f.editRemote("lead", "pay/r")
		},
	},
	"client key of a remote": {
		fields: []string{"RemoteCertificate.sealed_key"},
		listed: "'kind':'remote','name':'pay/r'",
		issue: func(f *accessFixture) {
			f.mustCommand("root", putRemote+`client_certificate {sealed_key: "x"}}}`)
			f.editRemote("lead", "pay/r")
		},
	},
}

// notIssuedByUsers has the other stored fields that look like a credential, each with the reason why offboarding ignores it.
var notIssuedByUsers = map[string]string{
	"Acme.sealed":          "the leader generates the keys",
	"Backup.sha256":        "a checksum",
	"Chain.sha256":         "a checksum",
	"JoinToken.sha256":     "only the admin socket creates one",
	"MirrorUpload.sealed":  "the URL of an upload that a replication rule has started",
	"ResealedValue.sealed": "a part of a command",
	"WebhookStep.sealed":   "a part of a command",
}

// credentialFields returns the fields of rows that hold a hash, an encrypted value, a trust mapping or a creator's permissions.
func credentialFields() (names []string) {
	isSecret := regexp.MustCompile(`sealed|sha256`)
	commands := map[protoreflect.Descriptor]bool{}
	kinds := (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		commands[kinds.Get(i).Message()] = true
	}
	protoregistry.GlobalTypes.RangeMessages(func(t protoreflect.MessageType) bool {
		m := t.Descriptor()
		if m.ParentFile().Package() != "pontoon.meta.v1" || commands[m] {
			return true
		}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			holdsSecret := f.Kind() == protoreflect.BytesKind && isSecret.MatchString(string(f.Name()))
			grantsAccess := f.Message() != nil && slices.Contains([]protoreflect.Name{"Trust", "WebhookMaker"}, f.Message().Name())
			if holdsSecret || grantsAccess {
				names = append(names, string(m.Name())+"."+string(f.Name()))
			}
		}
		return true
	})
	slices.Sort(names)
	return names
}

func TestOffboardingKnowsEveryKindOfCredential(t *testing.T) {
	var known []string
	for _, kind := range credentialKinds {
		known = append(known, kind.fields...)
	}
	for name := range notIssuedByUsers {
		known = append(known, name)
	}
	slices.Sort(known)
	if known, defined := slices.Compact(known), credentialFields(); !slices.Equal(known, defined) {
		t.Errorf("add each new field to credentialKinds or notIssuedByUsers:\ndefined: %v\nknown:   %v", defined, known)
	}
}

func TestOffboardingListsAndEndsEveryKindOfCredentialForGood(t *testing.T) {
	for name, kind := range credentialKinds {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			f.want("socket", "DescribeUser", "{'name':'root'}", "!"+kind.listed)
			kind.issue(f)
			f.want("socket", "DescribeUser", "{'name':'root'}", kind.listed)
			before := f.export()
			f.want("socket", "Offboard", revokeRoot, kind.warning)
			f.mustCommand("socket", `disable_subject {subject: "user:root"}`) // the account returns to its owner
			after, want := f.export(), "!"+kind.listed
			if kind.warning != "" {
				want = kind.listed
			}
			f.want("socket", "DescribeUser", "{'name':'root'}", want)
			f.restore(before, after)
			f.want("socket", "DescribeUser", "{'name':'root'}", want)
			f.restore(after, nil) // a failover
			f.want("socket", "DescribeUser", "{'name':'root'}", want)
		})
	}
}

func TestRestoreKeepsObjectsRevokedThatChangedLater(t *testing.T) {
	const deleteBoth = `change_objects {steps {commands {remove_webhook {name: "web/w"}} commands {remove_mirror {name: "web/m"}}}}`
	revoke := func(f *accessFixture, options string) {
		f.want("lead", "Offboard", "{'subject':'user:dev','revoke':true"+options+"}")
	}
	for name, change := range map[string]func(*accessFixture){
		"deleted afterwards": func(f *accessFixture) { revoke(f, ""); f.mustCommand("lead", deleteBoth) },
		"deleted before":     func(f *accessFixture) { f.mustCommand("lead", deleteBoth); revoke(f, ",'project':'web'") },
		"handed over":        func(f *accessFixture) { revoke(f, ",'handOver':'lead'") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newOffboardingFixture(t)
			before := f.export()
			change(f)
			f.restore(before, f.export())
			f.wantOwned("dev", "web/m stopped dev", "private/w active dev", "web/w stopped dev", "private/ci active dev")
		})
	}
}

func TestRestoreStopsOnlyWhatWasRevokedAfterTheRestoredPoint(t *testing.T) {
	f := newOffboardingFixture(t)
	f.want("lead", "Offboard", "{'subject':'user:dev','revoke':true,'project':'web'}")
	f.createWebhook("dev", "web/later")
	f.mustCommand("root", `put_remote {remote {name: "dr" url: "https://r.test"}}`)
	f.mustCommand("root", `create_mirror {name: "web/dr" rule {repositories: "web/**" remote: "dr" remote_repositories: "web/**"}}`)
	before := f.export()
	f.want("lead", "Offboard", "{'subject':'user:root','revoke':true,'project':'web'}") // lead cannot stop this rule
	f.restore(before, f.export())
	f.wantOwned("root", "web/dr active root")
	f.wantOwned("dev", "web/m stopped dev", "private/w active dev", "web/later active dev", "web/w stopped dev", "private/ci active dev")
}

func TestRevokedLoginOfARemoteStaysRevokedUntilItIsReplaced(t *testing.T) {
	const listed = "'kind':'remote'"
	f := newAccessFixture(t)
	f.mustCommand("lead", putRemote+`user: "u" sealed: "x"}}`)
	before := f.export()
	f.want("root", "Offboard", "{'subject':'user:lead','revoke':true,'handOver':'root'}", "(change it in the other registry): pay/r")
	f.want("root", "Offboard", "{'subject':'user:lead','revoke':true}", "end the old one in the other registry): pay/r")
	f.mustCommand("root", `remove_remote {name: "pay/r"}`)
	f.mustCommand("lead", putRemote+`user: "u" sealed: "y"}}`)
	after := f.export()
	f.restore(before, after)
	f.want("socket", "DescribeUser", "{'name':'lead'}", "!"+listed)
	f.restore(after, after)
	f.want("socket", "DescribeUser", "{'name':'lead'}", listed)
}

func TestRestoreGivesANewUserNoObjectsOfTheFormerOne(t *testing.T) {
	f := newOffboardingFixture(t)
	before := f.export()
	f.want("root", "RemoveWebhook", "{'name':'web/w'}")
	f.want("socket", "CreateUser", "{'name':'dev','password':'p'}")
	f.restore(before, f.export())
	f.want("socket", "DescribeUser", "{'name':'dev'}", "'name':'web/w','detail':'web/**','owner':'user:dev','state':'stopped'")
}

func TestOffboardingListsATargetThatAColleagueKept(t *testing.T) {
	f := newOffboardingFixture(t)
	f.want("lead", "UpdateWebhook", "{'name':'web/w','fields':['actions']}")
	f.mustCommand("lead", `update_mirror {name: "web/m" rule {repositories: "web/**" remote: "web/r" remote_repositories: "copy/**"}}`)
	f.wantOwned("dev", "web/m active lead", "private/w active dev", "web/w active lead", "private/ci active dev", "web/ci active dev")
}

// editRemote changes only the bandwidth of a remote.
func (f *accessFixture) editRemote(who, name string) {
	f.t.Helper()
	v := f.ledger.State().View()
	defer v.Close()
	row, err := v.Remote(name)
	if err != nil {
		f.t.Fatal(err)
	}
	row.BytesPerSecond++
	f.propose(f.t, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: meta.ActorOf(f.ids[who])},
		Kind:     &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: row, Revision: row.GetChanged().GetIndex()}},
	})
}

func (f *accessFixture) export() []byte {
	f.t.Helper()
	var file bytes.Buffer
	if err := f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) error { return v.Export(&file) }); err != nil {
		f.t.Fatal(err)
	}
	return file.Bytes()
}

// restore serves a cluster that is restored from an exported state. newest may be nil.
func (f *accessFixture) restore(state, newest []byte) {
	f.t.Helper()
	load := func(file []byte) *kv.Store {
		store, err := kv.OpenMemory()
		if err := cmp.Or(err, meta.Import(store, bytes.NewReader(file))); err != nil {
			f.t.Fatal(err)
		}
		f.t.Cleanup(func() { store.Close() })
		return store
	}
	store, to := load(state), meta.Restoration{ClusterID: "new", Epoch: "new", Life: "new", NodeID: "n", Configuration: []byte{1}, WallTime: 1}
	if newest != nil {
		to.Newest = load(newest)
	}
	if err := meta.Restore(store, to); err != nil {
		f.t.Fatal(err)
	}
	restored, err := meta.NewSolo(store, f.clock.Load)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { restored.Close() })
	f.serve(func(c *Config) { c.Ledger = restored })
}
