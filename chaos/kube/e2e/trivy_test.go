package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

const (
	trivyPage = "install-trivy.md"
	// trivyMirror is in the registry under test, as its nodes see it.
	trivyMirror = "localhost:5000/tools/trivy-db:2"
)

// trivyImage returns a substitute for the makers' image, with the layout of the Dockerfile in aquasecurity/trivy. It has the name
// in the Compose file, which must also be the chart's default.
func (s *shell) trivyImage() archive {
	i := s.newImage().busybox()
	i.copy(s.lookPath("trivy"), "usr/local/bin/trivy")
	name := regexp.MustCompile(`ghcr.io/aquasecurity/trivy:[\d.]+`).FindString(s.read("deploy/compose/compose.yaml"))
	return i.save(name, `"Entrypoint": ["trivy"]`)
}

// pontoonImageForTrivy adds the dynamic linker that conda-forge's Trivy needs. The makers' build is static (goreleaser.yml in
// aquasecurity/trivy).
func (s *shell) pontoonImageForTrivy() archive {
	return s.newImage().libraries(s.lookPath("trivy")).savePontoon("pontoon", pontoonRepository)
}

// vulnerableImage returns an image with CVE-2026-0002.
func (s *shell) vulnerableImage() *image {
	i := s.newImage()
	i.add(tar.Header{Name: "etc/debian_version", Mode: 0o644}, []byte("12.5\n"))
	i.add(tar.Header{Name: "var/lib/dpkg/status", Mode: 0o644},
		[]byte("Package: drip\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1\n\n"))
	return i
}

// pushTrivyDatabase pushes the database of chaos/internal/trivydb to trivyMirror, with further options for curl.
func (s *shell) pushTrivyDatabase(url, options string) {
	curl := "curl -fsS " + options + " " + url + "/v2/tools/trivy-db/"
	upload := func(file string) string {
		content := []byte(s.read(file))
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
		s.await(curl + "blobs/uploads/?digest=" + digest + " -H Content-Type:application/octet-stream --data-binary @" + file)
		return fmt.Sprintf(`"digest": %q, "size": %d`, digest, len(content))
	}
	s.run("trivydb > db.tar.gz; printf {} > config.json")
	s.write("manifest.json", `{"schemaVersion": 2, "mediaType": "`+manifestType+`",
		"config": {"mediaType": "application/vnd.aquasec.trivy.config.v1+json", `+upload("config.json")+`},
		"layers": [{"mediaType": "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip", `+upload("db.tar.gz")+`,
			"annotations": {"org.opencontainers.image.title": "db.tar.gz"}}]}`)
	s.await(curl + "manifests/2 -X PUT -H Content-Type:" + manifestType + " --data-binary @manifest.json")
}

func TestTheChartScansWithTrivyAndDeniesAPull(t *testing.T) {
	k := newCluster(t)
	k.load(k.trivyImage(), k.machines...)
	_, tag, _ := strings.Cut(k.load(k.pontoonImageForTrivy(), k.machines...), ":")
	k.set("image: {tag: " + tag + "}")
	k.apply(k.block("kubernetes.md", "Run a pod from the registry", "yml", 0),
		"trivy: {dbRepository: "+trivyMirror+", secretRef: trivy-mirror, settings: {databaseage: 1h}}")
	k.pushHello(k.vulnerableImage())
	k.pushTrivyDatabase("https://localhost:5000", "--cacert certs/ca.crt -u "+quote("admin:"+k.run(password)))
	k.run(k.block(trivyPage, "Mirror the database", "sh", 0))
	k.trustRegistry()
	k.run(k.guide("Run a pod from the registry", 1))

	t.Log("one value adds Trivy")
	k.apply(k.block(trivyPage, "With the Helm chart", "yml", 0))
	k.await(strings.TrimSpace(k.block(trivyPage, "With the Helm chart", "sh", 0)) + " | grep CVE-2026-0002")

	t.Log("a policy denies the pull")
	const policy = "vulnerability_policies: [{name: high, repositories: shop/**, severity: high, pulls: deny}]"
	k.pipe(strings.NewReader(policy), "kubectl exec -i pontoon-0 -- pontoon policy apply - --yes")
	k.await(`skopeo inspect --cert-dir certs --creds "shop:$(cat secret)" docker://localhost:5000/shop/hello:v1 2>&1 | grep 'denied.*CVE-2026-0002'`)
	// The pod runs on a machine that lacks the image.
	other := k.machines[0]
	if other == k.run("kubectl -n shop get pod hello -o jsonpath='{.spec.nodeName}'") {
		other = k.machines[1]
	}
	k.run("kubectl -n shop run denied --image " + nodePortHost + "/shop/hello:v1 --image-pull-policy Always " +
		`--overrides '{"spec": {"nodeName": "` + other + `", "imagePullSecrets": [{"name": "pontoon"}]}}'`)
	k.await("kubectl -n shop get events --field-selector involvedObject.name=denied | grep '403 Forbidden'")

	t.Log("the database is older than databaseage")
	k.await("kubectl exec pontoon-0 -- pontoon status 2>&1 | grep 'the database of scanner trivy was last updated'")
}

//test:compose
func TestTheComposeProfileScansWithTrivy(t *testing.T) {
	s := newComposeShell(t)
	node := s.pontoonImageForTrivy()
	s.env = append(s.env, "TRIVY_DB_REPOSITORY="+trivyMirror, "PONTOON_IMAGE="+node.name)
	for _, a := range []archive{node, s.trivyImage(), s.vulnerableImage().save("127.0.0.1:5000/hello:latest", sleeper)} {
		s.pipe(bytes.NewReader(a.content), "docker load")
	}
	s.run(inCompose + "docker compose up --wait")
	s.pushTrivyDatabase("http://127.0.0.1:5000", "")
	s.run("docker push 127.0.0.1:5000/hello")

	up, explain, _ := strings.Cut(strings.TrimSpace(s.block(trivyPage, "With Docker Compose", "sh", 0)), "\n")
	s.run(inCompose + up)
	s.await(inCompose + explain + " | grep CVE-2026-0002")

	s.run(inCompose + s.block(trivyPage, "With Docker Compose", "sh", 1))
	s.await(inCompose + explain + " | grep 'vulnerabilities: not scanned'")
}
