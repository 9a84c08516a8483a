package auth

import (
	"encoding/base64"
	"errors"
	"strings"
)

var (
	errNoCredentials = errors.New("no credentials were sent")
	errManyHeaders   = errors.New("expected one Authorization header")
	errNotBasic      = errors.New("expected an Authorization header of the scheme Basic")
	errBadBasic      = errors.New("expected Basic followed by the base64 of user:password")
	errLongBasic     = errors.New("user is longer than 255 bytes or password than 4096")
)

// basicCredentials parses the Authorization header values. Its errors are safe for clients, because they quote none of
// the input.
func basicCredentials(values []string) (user, password string, err error) {
	if len(values) == 0 {
		return "", "", errNoCredentials
	}
	if len(values) > 1 {
		return "", "", errManyHeaders
	}
	scheme, encoded, _ := strings.Cut(values[0], " ")
	if !strings.EqualFold(scheme, "Basic") {
		return "", "", errNotBasic
	}
	encoded = strings.Trim(encoded, " ")
	if len(encoded) > base64.StdEncoding.EncodedLen(maxUser+1+maxPassword) {
		return "", "", errLongBasic
	}
	plain, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return "", "", errBadBasic
	}
	user, password, ok := strings.Cut(string(plain), ":")
	if string(plain) == ":" {
		return "", "", errNoCredentials
	}
	if !ok || user == "" {
		return "", "", errBadBasic
	}
	if len(user) > maxUser || len(password) > maxPassword {
		return "", "", errLongBasic
	}
	return user, password, nil
}
