package chaos

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

const credentialsDir = "/run/credentials/pontoon.service"

// secretLayouts put the files of the folder next/ into $D, as those programs do. All get the same time.
var secretLayouts = map[string]string{
	"vault-agent": `for f in *; do install -p -m 0640 -g pontoon $f $D/.tmp && mv $D/.tmp $D/$f; done`,
	"csi": `old=$(readlink $D/..data || echo ..none) new=..$(date +%s.%N)
		install -d $D/$new && install -p -m 0640 -g pontoon * $D/$new
		ln -s $new $D/..data_tmp && mv -T $D/..data_tmp $D/..data && rm -rf $D/$old
		for f in *; do [ -L $D/$f ] || ln -s ..data/$f $D/$f; done`,
	"systemd": `chmod 0500 $D && setfacl -m u:pontoon:rx $D
		for f in *; do install -p -m 0400 $f $D/.tmp && setfacl -m u:pontoon:r $D/.tmp && mv $D/.tmp $D/$f; done`,
}

// TestSecretsAreFollowedWhereTheyLive: a node, which is not root and gets no signal, takes new ones of the same size and time,
// and keeps them while the files are empty.
func TestSecretsAreFollowedWhereTheyLive(t *testing.T) {
	t.Parallel()
	for name, delivery := range secretLayouts {
		atSite(t, name, func(s *site) {
			h := s.hosts[0]
			s.hosts, s.balancer = s.hosts[:1], h.addr+":5000"
			deliver := func(change string) {
				h.must("D=" + credentialsDir + "; mkdir -p next $D; cd next\n" + change + "\ntouch -d @1 *\n" + delivery)
			}
			fill := func(key string) {
				s.certify(time.Now().AddDate(1, 0, 0))
				deliver("cat ../tls.key ../tls.crt > tls.pem; cp ../htpasswd .; echo " + accessKey + " > accesskey; echo " + key + " > secretkey\n" +
					"echo Bearer " + key + " > header; rm -f pontoon.secret; pontoon cluster secret pontoon.secret")
			}
			configureCredentials(h)
			fill(secretKey)
			s.each("systemctl start pontoon")
			s.serves(1, h)
			if out := h.must("pontoon config check"); strings.Contains(out, "be read by") || strings.Contains(out, "not readable by") {
				s.t.Errorf("the modes are misjudged: %s", out)
			}

			other := strings.Repeat("x", len(secretKey))
			s.store("--secret " + other)
			h.must(`sed -i s/^bob/eve/ htpasswd`)
			fill(other)
			s.serves(1, h)
			h.says("journalctl -u pontoon -n 1000", `msg=reloaded why="a cluster secret or CA file changed"`)
			h.says("pontoon user list", "eve")
			h.says("journalctl -u receiver -n 1000", "{Bearer "+other+"}")

			deliver("truncate -s 0 *")
			for _, file := range []string{"tls.pem", "htpasswd", "pontoon.secret", "header is empty"} {
				h.says("pontoon status | grep '^problem *files'", file)
			}
			s.serves(1, h)
			h.says("journalctl -u receiver -n 1", "{Bearer "+other+"}")
			fill(other)
			h.says("pontoon status | grep -c '^problem *files'", "0")
			s.serves(1, h)
		})
	}
}

func configureCredentials(h *siteHost) {
	s := h.site
	hash, err := bcrypt.GenerateFromPassword([]byte(sitePassword), bcrypt.MinCost)
	s.check(err)
	h.write("home/htpasswd", fmt.Sprintf("ann:%s\nbob:%[1]s\n", hash), 0o600)
	h.write("home/config.yml", yamlBlock.FindStringSubmatch(readPage(s.t, secretsPage).text)[1]+`version: 0.1
notifications: {endpoints: [{name: r, url: "http://127.0.0.1:8080"}]}
auth: {htpasswd: {path: $CREDENTIALS_DIRECTORY/htpasswd}}
http: {addr: ":5000", tls: {certificate: $CREDENTIALS_DIRECTORY/tls.pem, key: $CREDENTIALS_DIRECTORY/tls.pem}}
storage: {s3: {bucket: my-layers, region: us-east-1, regionendpoint: "http://`+s.front.addr+`:9000"}}
`, 0o600)
	h.write("home/receiver.cfg", "frontend r\nmode http\nbind 127.0.0.1:8080\nlog stdout format raw local0\n"+
		"capture request header Authorization len 99\nlog-format %hr\nhttp-request return status 200\n", 0o600)
	h.unit("receiver", "exec haproxy -db -f ~/receiver.cfg")
	h.must("systemctl start receiver")
	h.must("install -m 0644 config.yml " + siteConfig)
	h.unit("pontoon", serviceOf(s.unit, append(s.variables, "CREDENTIALS_DIRECTORY="+credentialsDir,
		"REGISTRY_NOTIFICATIONS_ENDPOINTS_0_HEADERS_AUTHORIZATION_FILE="+credentialsDir+"/header",
		"REGISTRY_STORAGE_S3_ACCESSKEY_FILE="+credentialsDir+"/accesskey", "REGISTRY_STORAGE_S3_SECRETKEY_FILE='$CREDENTIALS_DIRECTORY/secretkey'")))
}
