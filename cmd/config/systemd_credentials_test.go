package config

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSystemdCredentialsAreResolvedAndWatched(t *testing.T) {
	const file = "version: 0.1\ncluster: {secretfile: $CREDENTIALS_DIRECTORY/secret}\nstorage: {s3: {bucket: layers, region: r}}\n"
	if got := mustParse(t, file).Cluster.SecretFile; got != unitCredentials+"/secret" {
		t.Errorf("beside the service: got %s", got)
	}
	dir := t.TempDir()
	key, env := filepath.Join(dir, "key"), []string{"CREDENTIALS_DIRECTORY=" + dir}
	for _, name := range []string{"STORAGE_S3_ACCESSKEY", "STORAGE_S3_SECRETKEY"} {
		env = append(env, "REGISTRY_"+name+"_FILE=${CREDENTIALS_DIRECTORY}/key")
	}
	with := func(text string) *Loaded {
		os.WriteFile(key, []byte(text), 0o600)
		return mustParse(t, file, env...)
	}
	s := Reread{First: with("one\n"), Host: testHost(env...), Read: func() (*Loaded, error) { return nil, nil }}
	if s.First.Cluster.SecretFile != dir+"/secret" || s.First.Storage.S3.SecretKey != "one" || !slices.Contains(s.Files(), key) {
		t.Errorf("got %s, and it follows %v", s.First.Cluster.SecretFile, s.Files())
	}
	if s.Emptied(with("two")) != nil || s.Emptied(with("\n")) == nil {
		t.Error("emptied keys are not told from changed ones")
	}
	env = append(env, "REGISTRY_AUTH={ldap: {url: ['ldaps://d.test'], binddn: cn=a, users: {base: dc=a}}}", "REGISTRY_AUTH_LDAP_PASSWORD_FILE="+key)
	s.First = with("one")
	if got, pending := s.First.ForLDAP(nil).PasswordFile, s.NeedRestart(with("two")); got != key || len(pending) > 0 {
		t.Errorf("the directory's password is in %q, and %v wait for a restart", got, pending)
	}
}
