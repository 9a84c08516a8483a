package setup

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// bcryptEntry matches the beginning of a password hash in an htpasswd file.
var bcryptEntry = regexp.MustCompile(`:\s*\$+2`)

func (p *Plan) checkStandby() error {
	switch {
	case p.Standby && p.User+p.PasswordFile != "":
		return errors.New("--user and --password-file cannot be used with --standby: " +
			"a standby has the users of the primary site, from --htpasswd-file")
	case !p.Standby && p.ClusterSecretFile+p.HtpasswdFile != "":
		return errors.New("--cluster-secret-file and --htpasswd-file require --standby: a new cluster gets a new secret and a first user")
	}
	return nil
}

// clusterSecrets generates the secret of a new cluster. For a standby, it reads the secrets of the primary site.
func (p *Plan) clusterSecrets() ([]string, error) {
	if !p.Standby {
		return []string{cluster.GenerateSecret()}, nil
	}
	if config.Misplaced(p.ClusterSecretFile) {
		return nil, flagError("--cluster-secret-file", config.ErrMisplaced)
	}
	secrets, _, err := cluster.ReadSecretFile(p.ClusterSecretFile) // The nodes log the warnings that apply to the copy.
	return secrets, flagError("--cluster-secret-file", err)
}

// primaryUsers copies the htpasswd file of the primary site unchanged, so that both sites read it the same way.
func (p *Plan) primaryUsers() ([]file, error) {
	content, err := readFile(p.HtpasswdFile)
	if err == nil && !bcryptEntry.Match(bytes.ReplaceAll(content, []byte{0}, nil)) { // Nodes also read UTF-16.
		err = fmt.Errorf("%s has no bcrypt password: copy the htpasswd file of the primary site", p.HtpasswdFile)
	}
	return []file{{usersFile, content, true}}, flagError("--htpasswd-file", err)
}
