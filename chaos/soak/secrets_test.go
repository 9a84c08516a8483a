package soak

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/runbook"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

const credentialsDir = "/run/credentials/pontoon.service"

// secretLayouts holds scripts that deliver the files in next/ to $D the way each program does. The modification times
// stay the same.
var secretLayouts = map[string]string{
	"vault-agent": `for f in *; do install -p -m 0640 -g pontoon $f $D/.tmp && mv $D/.tmp $D/$f; done`,
	"csi": `old=$(readlink $D/..data || echo ..none) new=..$(date +%s.%N)
		install -d $D/$new && install -p -m 0640 -g pontoon * $D/$new
		ln -s $new $D/..data_tmp && mv -T $D/..data_tmp $D/..data && rm -rf $D/$old
		for f in *; do [ -L $D/$f ] || ln -s ..data/$f $D/$f; done`,
	"systemd": `chmod 0500 $D && setfacl -m u:pontoon:rx $D
		for f in *; do install -p -m 0400 $f $D/.tmp && setfacl -m u:pontoon:r $D/.tmp && mv $D/.tmp $D/$f; done`,
}

// TestSecretFilesAreReloaded verifies that a node that is not root and gets no signal reloads secret files with
// an unchanged size and modification time, and keeps its secrets while the files are empty.
func TestSecretFilesAreReloaded(t *testing.T) {
	t.Parallel()
	for name, delivery := range secretLayouts {
		runbook.RunAtSite(t, name, func(s *runbook.Site) {
			h := s.Hosts[0]
			s.Hosts, s.Balancer = s.Hosts[:1], h.Addr+":5000"
			deliver := func(change string) {
				h.MustRun("D=" + credentialsDir + "; mkdir -p next $D; cd next\n" + change + "\ntouch -d @1 *\n" + delivery)
			}
			fill := func(key string) {
				s.IssueCertificate(time.Now().AddDate(1, 0, 0))
				deliver("cat ../tls.key ../tls.crt > tls.pem; cp ../htpasswd .; echo " + harness.AccessKey + " > accesskey; echo " + key + " > secretkey\n" +
					"echo Bearer " + key + " > header; rm -f pontoon.secret; pontoon cluster secret pontoon.secret")
			}
			configureCredentials(h)
			fill(harness.SecretKey)
			s.RunOnAll("systemctl start pontoon")
			s.ExpectServing(1, h)
			if out := h.MustRun("pontoon config check"); strings.Contains(out, "be read by") || strings.Contains(out, "not readable by") {
				s.T.Errorf("config check wrongly reports the file permissions: %s", out)
			}

			other := strings.Repeat("x", len(harness.SecretKey))
			s.RestartStore("--secret " + other)
			h.MustRun(`sed -i s/^bob/eve/ htpasswd`)
			fill(other)
			s.ExpectServing(1, h)
			h.WaitForOutput("journalctl -u pontoon -n 1000", `msg=reloaded why="a cluster secret or CA file changed"`)
			h.WaitForOutput("pontoon user list", "eve")
			h.WaitForOutput("journalctl -u receiver -n 1000", "{Bearer "+other+"}")

			const reloadProblem = "'^problem .*the previous values remain in use'"
			deliver("truncate -s 0 *")
			for _, file := range []string{"tls.pem", "htpasswd", "pontoon.secret", "header is empty"} {
				h.WaitForOutput("pontoon status | grep "+reloadProblem, file)
			}
			s.ExpectServing(1, h)
			h.WaitForOutput("journalctl -u receiver -n 1", "{Bearer "+other+"}")
			fill(other)
			h.WaitForOutput("pontoon status | grep -c "+reloadProblem, "0")
			s.ExpectServing(1, h)
		})
	}
}

func configureCredentials(h *runbook.Host) {
	s := h.Site
	hash, err := bcrypt.GenerateFromPassword([]byte(runbook.Password), bcrypt.MinCost)
	s.Must(err)
	h.WriteFile("home/htpasswd", fmt.Sprintf("ann:%s\nbob:%[1]s\n", hash), 0o600)
	h.WriteFile("home/config.yml", docpage.YAMLBlock.FindStringSubmatch(docpage.Read(s.T, docpage.SecretsPage).Text)[1]+`version: 0.1
notifications: {endpoints: [{name: r, url: "http://127.0.0.1:8080"}]}
auth: {htpasswd: {path: $CREDENTIALS_DIRECTORY/htpasswd}}
http: {addr: ":5000", tls: {certificate: $CREDENTIALS_DIRECTORY/tls.pem, key: $CREDENTIALS_DIRECTORY/tls.pem}}
storage: {s3: {bucket: my-layers, region: us-east-1, regionendpoint: "http://`+s.Front.Addr+`:9000"}}
`, 0o600)
	h.WriteFile("home/receiver.cfg", "frontend r\nmode http\nbind 127.0.0.1:8080\nlog stdout format raw local0\n"+
		"capture request header Authorization len 99\nlog-format %hr\nhttp-request return status 200\n", 0o600)
	h.AddUnit("receiver", "exec haproxy -db -f ~/receiver.cfg")
	h.MustRun("systemctl start receiver")
	h.MustRun("install -m 0644 config.yml " + runbook.ConfigPath)
	h.AddUnit("pontoon", testnet.ServiceScript(s.Unit, append(s.Env, "CREDENTIALS_DIRECTORY="+credentialsDir,
		"REGISTRY_NOTIFICATIONS_ENDPOINTS_0_HEADERS_AUTHORIZATION_FILE="+credentialsDir+"/header",
		"REGISTRY_STORAGE_S3_ACCESSKEY_FILE="+credentialsDir+"/accesskey", "REGISTRY_STORAGE_S3_SECRETKEY_FILE='$CREDENTIALS_DIRECTORY/secretkey'")))
}
