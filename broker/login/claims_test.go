package login_test

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
)

// rules has every field of the JWTs of operators, accounts and users, and how the broker follows it:
//
//   - "enforced", as by nats-server
//   - "refused": if it is set, the login is refused, or the broker does not start
//   - "logged": it has no effect, and the broker logs its name
//   - otherwise why it restricts no user
//
// Fields that are refused have a case in TestJWT or TestOperatorOfNewerServer.
var rules = map[string]string{
	"Operator.AccountServerURL":      "for tools",
	"Operator.AssertServerVersion":   "refused",
	"Operator.OperatorServiceURLs":   "for tools",
	"Operator.SigningKeys":           "enforced",
	"Operator.StrictSigningKeyUsage": "enforced",
	"Operator.SystemAccount":         "enforced",

	"Account.Authorization":      "refused",
	"Account.ClusterTraffic":     "there is no cluster",
	"Account.DefaultPermissions": "enforced",
	"Account.Exports":            "enforced",
	"Account.Imports":            "enforced",
	"Account.Limits":             "enforced",
	"Account.Mappings":           "enforced",
	"Account.Revocations":        "enforced",
	"Account.SigningKeys":        "enforced",
	"Account.Trace":              "logged",

	"AccountLimits.Conn":            "enforced",
	"AccountLimits.DisallowBearer":  "enforced",
	"AccountLimits.Exports":         "enforced",
	"AccountLimits.Imports":         "enforced",
	"AccountLimits.LeafNodeConn":    "there are no leaf nodes",
	"AccountLimits.WildcardExports": "enforced",

	"ExternalAuthorization.AllowedAccounts": "for the auth callout, whose account is refused",
	"ExternalAuthorization.AuthUsers":       "refused",
	"ExternalAuthorization.XKey":            "for the auth callout, whose account is refused",

	"OperatorLimits.JetStreamTieredLimits": "enforced",
	"JetStreamLimits.Consumer":             "enforced",
	"JetStreamLimits.DiskMaxStreamBytes":   "enforced",
	"JetStreamLimits.DiskStorage":          "enforced",
	"JetStreamLimits.MaxAckPending":        "enforced",
	"JetStreamLimits.MaxBytesRequired":     "enforced",
	"JetStreamLimits.MemoryMaxStreamBytes": "enforced",
	"JetStreamLimits.MemoryStorage":        "enforced",
	"JetStreamLimits.Streams":              "enforced",

	"Export.AccountTokenPosition": "enforced",
	"Export.Advertise":            "for tools",
	"Export.AllowTrace":           "logged",
	"Export.Latency":              "enforced",
	"Export.Name":                 "for people",
	"Export.ResponseThreshold":    "enforced",
	"Export.ResponseType":         "logged",
	"Export.Revocations":          "enforced",
	"Export.Subject":              "enforced",
	"Export.TokenReq":             "enforced",
	"Export.Type":                 "enforced",
	"Import.Account":              "enforced",
	"Import.AllowTrace":           "logged",
	"Import.LocalSubject":         "enforced",
	"Import.Name":                 "for people",
	"Import.Share":                "enforced",
	"Import.Subject":              "enforced",
	"Import.To":                   "enforced",
	"Import.Token":                "enforced",
	"Import.Type":                 "enforced",
	"WeightedMapping.Cluster":     "there is no cluster",
	"WeightedMapping.Subject":     "enforced",
	"WeightedMapping.Weight":      "enforced",
	"Activation.ImportSubject":    "enforced",
	"Activation.ImportType":       "enforced",
	"Activation.IssuerAccount":    "enforced",

	"User.IssuerAccount": "enforced",
	"UserLimits.Locale":  "enforced",
	"UserLimits.Src":     "enforced",
	"UserLimits.Times":   "enforced",
	"TimeRange.End":      "enforced",
	"TimeRange.Start":    "enforced",
	"UserPermissionLimits.AllowedConnectionTypes": "enforced",
	"UserPermissionLimits.BearerToken":            "enforced",
	"UserPermissionLimits.ProxyRequired":          "refused",
	"NatsLimits.Data":                             "nats-server does not enforce it either",
	"NatsLimits.Payload":                          "enforced",
	"NatsLimits.Subs":                             "enforced",
	"Permission.Allow":                            "enforced",
	"Permission.Deny":                             "enforced",
	"Permissions.Pub":                             "enforced",
	"Permissions.Resp":                            "enforced",
	"Permissions.Sub":                             "enforced",
	"ResponsePermission.Expires":                  "enforced",
	"ResponsePermission.MaxMsgs":                  "enforced",

	"UserScope.Description": "for people",
	"UserScope.Key":         "enforced",
	"UserScope.Kind":        "enforced",
	"UserScope.Role":        "for people",
	"UserScope.Template":    "enforced",

	"ClaimsData.Audience":   "nats-server does not look at it either",
	"ClaimsData.Expires":    "enforced",
	"ClaimsData.ID":         "for tools",
	"ClaimsData.IssuedAt":   "enforced",
	"ClaimsData.Issuer":     "enforced",
	"ClaimsData.Name":       "for people, and for the subjects of roles",
	"ClaimsData.NotBefore":  "enforced",
	"ClaimsData.Subject":    "enforced",
	"GenericFields.Tags":    "for the subjects of roles",
	"GenericFields.Type":    "enforced",
	"GenericFields.Version": "enforced",
	"Info.Description":      "for people",
	"Info.InfoURL":          "for people",
}

// newerRules has the fields that package jwt has only from version 2.9 on.
var newerRules = map[string]string{
	"Account.PublicKey":             "enforced",
	"Account.StrictSigningKeyUsage": "enforced",
	"Operator.PublicKey":            "the long form of the subject's key",
	"User.PublicKey":                "the long form of the subject's key",
}

// TestEveryClaimHasARule fails if package jwt has a new field. Find out what nats-server does with it:
// a rule about who may log in, or about the permissions of a user, must be enforced or refused.
func TestEveryClaimHasARule(t *testing.T) {
	fields := make(map[string]bool)
	for _, claims := range []any{jwt.OperatorClaims{}, jwt.AccountClaims{}, jwt.UserClaims{}, jwt.UserScope{},
		jwt.Export{}, jwt.Import{}, jwt.WeightedMapping{}, jwt.ActivationClaims{}} {
		collect(reflect.TypeOf(claims), fields)
	}
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if rules[field] == "" && newerRules[field] == "" {
			t.Errorf("%s has no rule", field)
		}
	}
	for field := range rules {
		if !fields[field] {
			t.Errorf("there is no %s", field)
		}
	}
}

// collect adds the fields of a type of package jwt, and of the types within it.
func collect(t reflect.Type, fields map[string]bool) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		collect(t.Elem(), fields)
		return
	case reflect.Struct:
	default:
		return
	}
	if t == reflect.TypeFor[jwt.MsgTrace]() || t == reflect.TypeFor[jwt.ServiceLatency]() {
		return // one rule covers the whole type
	}
	for f := range t.Fields() {
		name := t.Name() + "." + f.Name
		if f.Anonymous && f.Type.Kind() == reflect.Struct {
			collect(f.Type, fields)
		} else if !fields[name] {
			fields[name] = true
			collect(f.Type, fields)
		}
	}
}

func TestOperatorOfNewerServer(t *testing.T) {
	a := newAuthority(t, "x")
	for version, ok := range map[string]bool{"": true, "2.10.30": true, broker.Version: true, "2.999.0": false, "3.0.0": false} {
		claims := jwt.NewOperatorClaims(testenv.MustGet[string](t)(a.operator.PublicKey()))
		claims.AssertServerVersion = version
		_, err := login.NewOperator(a.accounts, testenv.MustGet[string](t)(claims.Encode(a.operator)))
		if (err == nil) != ok || !ok && !strings.Contains(err.Error(), "assert_server_version") {
			t.Errorf("version %q: %v", version, err)
		}
	}
}
