package words

import (
	"errors"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
)

// ErrorFields returns the fields that an error of the admin API names: first the invalid fields, and then the fields with which the
// caller can resolve the error. The errors of earlier releases name none.
func ErrorFields(err error) []string {
	apiErr, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return nil
	}
	var invalid, related []string
	for _, detail := range apiErr.Details() {
		value, _ := detail.Value() // nil for an unknown type
		switch value := value.(type) {
		case *errdetails.BadRequest:
			for _, violation := range value.GetFieldViolations() {
				invalid = append(invalid, violation.GetField())
			}
		case *errdetails.ErrorInfo:
			if list := value.GetMetadata()["relatedFields"]; list != "" {
				related = strings.Split(list, ",")
			}
		}
	}
	return append(invalid, related...)
}
