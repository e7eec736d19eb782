package login

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"

	"vigil/broker"
	"vigil/internal/subject"
)

// imports returns the imports in the JWT of an account. If the exporting account does not allow an
// import, the reason is in Import.Problem.
func (o *Operator) imports(ctx context.Context, account *jwt.AccountClaims) []broker.Import {
	list := make([]broker.Import, 0, len(account.Imports))
	for _, i := range account.Imports {
		exporter, err := o.account(ctx, i.Account)
		converted := convertImport(i)
		if err == nil {
			err = checkExport(exporter, account.Subject, i, converted.Subject)
		}
		if err != nil {
			converted.Problem = err.Error()
		}
		list = append(list, converted)
	}
	return list
}

// convertImport converts an import of a JWT. Older JWTs have the field To in place of LocalSubject:
//
//   - For messages, To is a prefix for the subject in the importing account.
//   - For a service, To is the subject in the exporting account, and Subject the one in the importing account.
func convertImport(i *jwt.Import) broker.Import {
	converted := broker.Import{Account: i.Account, Subject: string(i.Subject), To: string(i.LocalSubject), Service: i.Type == jwt.Service}
	switch {
	case i.LocalSubject != "" || i.GetTo() == "": // To is not used
	case converted.Service:
		converted.Subject, converted.To = i.GetTo(), string(i.Subject)
	default:
		converted.To = strings.TrimSuffix(i.GetTo(), ".") + "." + string(i.Subject)
	}
	return converted
}

var (
	errNotExported  = errors.New("the other account does not export this subject")
	errNoActivation = errors.New("the import needs a valid activation token of the other account")
)

// checkExport returns an error if exporter does not allow the importer to import a subject.
func checkExport(exporter *jwt.AccountClaims, importer string, i *jwt.Import, imported string) error {
	n := slices.IndexFunc(exporter.Exports, func(e *jwt.Export) bool {
		return e.Type == i.Type && subject.Covers(string(e.Subject), imported)
	})
	if n < 0 {
		return errNotExported
	}
	export := exporter.Exports[n]
	if position := int(export.AccountTokenPosition); position > 0 {
		if tokens := strings.Split(imported, "."); position > len(tokens) || tokens[position-1] != importer {
			return fmt.Errorf("%w: token %d must be the key of the importing account", errNotExported, position)
		}
	}
	if !export.TokenReq {
		return nil
	}
	token, err := jwt.DecodeActivationClaims(i.Token)
	if err != nil || validate(token) != nil || !exporter.DidSign(token) {
		return errNoActivation
	}
	forThisImport := token.Subject == importer && token.ImportType == i.Type && subject.Covers(string(token.ImportSubject), imported)
	if !forThisImport || export.IsClaimRevoked(token) {
		return errNoActivation
	}
	return nil
}

// mappings returns the mappings in the JWT of an account, without those for certain clusters.
func mappings(account *jwt.AccountClaims) (list []broker.Mapping) {
	for _, from := range slices.Sorted(maps.Keys(account.Mappings)) {
		m := broker.Mapping{Subject: string(from)}
		for _, to := range account.Mappings[from] {
			if to.Cluster == "" {
				m.To = append(m.To, broker.MappedTo{Subject: string(to.Subject), Percent: int(to.GetWeight())})
			}
		}
		list = append(list, m)
	}
	return list
}
