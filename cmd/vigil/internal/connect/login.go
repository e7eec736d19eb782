package connect

import "context"

// CheckLogin reads the files of the login, without a server. It returns an error if one is missing or invalid.
func (c Connector) CheckLogin(ctx context.Context) error {
	if c.auth == nil {
		return nil
	}
	_, err := c.auth(ctx, "nonce") // the signature is not used
	return err
}
