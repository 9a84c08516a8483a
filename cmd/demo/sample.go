package demo

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/crypto/bcrypt"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The users of the sample.
const (
	adminUser     = "admin"
	leadUser      = "lead"
	developerUser = "developer"
)

// sampleConfig is added to the configuration of each node. Its argument is the admin's password hash.
const sampleConfig = `auth: local
bootstrap:
  admins: [` + adminUser + `]
  passwordhash: %q
  keepinitial: false
admin:
  allow: [127.0.0.0/8, "::1/128"]
projects:
  creators: [everybody]
  forbidanonymouspush: true
`

// login is an account that the demo prints.
type login struct {
	Name     string `json:"name"`
	Password string `json:"password"`
	Role     string `json:"role"`
}

// RoundTrip implements http.RoundTripper. It sends the request with Basic authentication, on a new connection.
func (l login) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.SetBasicAuth(l.Name, l.Password)
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
}

func (l login) client() *Client { return &Client{&http.Client{Timeout: requestTimeout, Transport: l}} }

func (l login) hash() ([]byte, error) {
	return bcrypt.GenerateFromPassword([]byte(l.Password), bcrypt.DefaultCost)
}

// createUsers chooses random passwords, and returns the settings that create the admin.
func (d *demo) createUsers() (settings string, err error) {
	for _, user := range []login{
		{Name: adminUser, Role: "administers the registry"},
		{Name: leadUser, Role: "administers the projects shop and platform"},
		{Name: developerUser, Role: "pushes to shop"},
	} {
		user.Password = strings.ToLower(rand.Text()[:16])
		d.logins = append(d.logins, user)
	}
	d.client = d.logins[0].client()
	hash, err := d.logins[0].hash()
	return fmt.Sprintf(sampleConfig, hash), err
}

// sample creates the sample projects through the load balancer, with the API calls that any client could make. After an
// error, it makes no further calls.
type sample struct {
	url, reportDir string
	started        time.Time
	// bases holds the base layer of each architecture.
	bases map[string]layer
	err   error
}

// call makes an admin API call, unless an earlier step has failed.
func call[Req, Res any](ctx context.Context, s *sample, method func(context.Context, *Req) (*Res, error), req *Req) (res *Res) {
	if s.err == nil {
		res, s.err = method(ctx, req)
	}
	return res
}

// addSample creates the other users, three projects with members, a robot, images, a chart, signatures and a policy.
func (d *demo) addSample(ctx context.Context) error {
	s := &sample{url: "http://" + d.addr, reportDir: d.reportDir(), started: d.started}
	s.err = os.Mkdir(s.reportDir, 0o700)
	admin, lead := d.logins[0].client(), d.logins[1].client()
	asAdmin, asLead := adminv1connect.NewProjectServiceClient(admin.HTTP, s.url), adminv1connect.NewProjectServiceClient(lead.HTTP, s.url)
	users := &adminv1.ImportUsersRequest{}
	for _, user := range d.logins[1:] {
		hash, err := user.hash()
		if err != nil {
			return err
		}
		users.Htpasswd = fmt.Appendf(users.Htpasswd, "%s:%s\n", user.Name, hash)
	}
	call(ctx, s, adminv1connect.NewUserServiceClient(admin.HTTP, s.url).ImportUsers, users)
	call(ctx, s, asAdmin.UpdateProject, &adminv1.UpdateProjectRequest{
		Project:     "demo",
		Description: new("The images of the failover demonstration"),
		Visibility:  new("public"),
	})
	call(ctx, s, asLead.CreateProject, &adminv1.CreateProjectRequest{
		Project:     "platform",
		Description: "Base images and charts for all teams",
		Visibility:  "public",
	})
	call(ctx, s, asLead.CreateProject, &adminv1.CreateProjectRequest{Project: "shop", Description: "The services of a sample web shop"})
	call(ctx, s, asLead.SetProjectMember, &adminv1.SetProjectMemberRequest{
		Project: "shop",
		Subject: "user:" + developerUser,
		Role:    "developer",
	})
	call(ctx, s, asLead.SetProjectRobot, &adminv1.SetProjectRobotRequest{
		Project: "shop",
		Robot:   &metav1.ProjectRobot{Name: "ci", Description: "Pushes releases", Role: "developer"},
	})
	accessClient := adminv1connect.NewAccessServiceClient(lead.HTTP, s.url)
	rotated := call(ctx, s, accessClient.RotateRobot, &adminv1.RotateRobotRequest{Name: "shop/ci"})
	robot := login{"shop/ci", rotated.GetIssued().GetSecret(), "is the robot account of shop"}
	d.logins = append(d.logins, robot)

	signer, err := newSigner()
	if err != nil {
		return err
	}
	s.pushContent(ctx, lead, d.logins[2].client(), robot.client(), signer)
	describe := adminv1connect.NewDescriptionServiceClient(lead.HTTP, s.url).SetDescription
	call(ctx, s, describe, &adminv1.SetDescriptionRequest{
		Repository:  "shop/api",
		Description: new("The shop's backend"),
		Readme:      new(sampleReadme),
	})
	call(ctx, s, describe, &adminv1.SetDescriptionRequest{Repository: "shop/web", Description: new("The shop's frontend")})
	call(ctx, s, describe, &adminv1.SetDescriptionRequest{Repository: "platform/base", Description: new("The base image of all services")})
	call(ctx, s, describe, &adminv1.SetDescriptionRequest{Repository: "platform/charts/service", Description: new("A Helm chart")})
	call(ctx, s, asLead.SetProjectProtection, &adminv1.SetProjectProtectionRequest{Project: "shop", Protection: &metav1.Protection{
		Name: "releases", Tags: []string{"v*"}, Move: []string{"nobody"}, Delete: []string{"nobody"},
	}})
	call(ctx, s, adminv1connect.NewProjectPolicyServiceClient(lead.HTTP, s.url).SetProjectPolicy, &adminv1.SetProjectPolicyRequest{
		Project: "shop",
		Policy: &metav1.VerdictPolicy{
			Signers: []*metav1.Signer{{
				Name: "release",
				Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: string(signer.publicPEM)}},
			}},
			Requirements: []*metav1.Requirement{{
				Name:         "signed",
				Repositories: []string{"shop/**"},
				Tags:         []string{"v*"},
				Signers:      []string{"release"},
			}},
		},
	})
	if s.err != nil {
		return fmt.Errorf("add the sample projects: %w", s.err)
	}
	return os.WriteFile(d.publicKeyFile(), signer.publicPEM, 0o600)
}

func (d *demo) publicKeyFile() string { return filepath.Join(d.dir, "cosign.pub") }

const sampleReadme = `# The shop's backend

These images are **sample data**. They contain a text file, and no program.

| tags | pushed by | rules |
|---|---|---|
| ` + "`v*`" + ` | the robot account | immutable, and signed with the key "release" |
| ` + "`dev-*`" + ` | developers | none |

The tag v1.0.0 is older than the signature policy, and violates it.

The SBOMs and scan results are samples too: the images do not contain these packages, and no real scanner has run.
`

// printLogins prints the accounts, and commands that use them and work when pasted.
func (d *demo) printLogins() {
	d.printf("\nThe cluster keeps running until you press Ctrl-C. Its console is at http://%s/ui/\nLog in as one of these:\n", d.addr)
	for _, l := range d.logins {
		d.printf("  %-13s  %s  %s", l.Name, l.Password, l.Role)
	}
	d.printf(`
The SBOMs and scan results are samples. The demo has no real scanner for the images that you push.

Try in another terminal:

  crane manifest %[1]s/platform/base:latest
  echo %[2]s | docker login --username %[3]s --password-stdin %[1]s
  docker pull %[1]s/shop/api:v1.2.0
  docker tag %[1]s/shop/api:v1.2.0 %[1]s/shop/mine:dev-1 && docker push %[1]s/shop/mine:dev-1
  cosign verify --key %[4]s --insecure-ignore-tlog %[1]s/shop/api:v1.2.0
  %[5]s status --config %[6]s
  kill -9 %[7]d                                # %[8]s; then push again`,
		d.addr, d.logins[2].Password, d.logins[2].Name, d.publicKeyFile(),
		os.Args[0], d.nodes[0].config, d.nodes[0].cmd.Process.Pid, d.nodes[0].name)
}
