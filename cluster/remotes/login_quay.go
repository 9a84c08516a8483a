package remotes

import "encoding/json"

// quayUser is the user name under which Harbor stores a login to Quay. The password is then a JSON object with the real login
// (src/pkg/reg/adapter/quay in https://github.com/goharbor/harbor). Harbor's API hides it, so imported settings can only name quayUser.
const quayUser = "json_file"

// unpackLogin returns the user and password to send to a registry.
func unpackLogin(user, password string) (_, _ string) {
	var quay struct {
		User     string `json:"account_name"`
		Password string `json:"docker_cli_password"`
	}
	if user != quayUser || json.Unmarshal([]byte(password), &quay) != nil || quay.User == "" {
		return user, password
	}
	return quay.User, quay.Password
}
