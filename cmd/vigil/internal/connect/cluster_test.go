package connect

import "testing"

// The cluster must not get the broker's secrets.
func TestMoveKeepsLoginsApart(t *testing.T) {
	t.Setenv("NATS_TOKEN", "for the broker")
	f := ClusterFlags{settings: Settings{URL: "nats://127.0.0.1:1"}}
	c, err := f.Connector(Connector{auth: environment().authMethod()})
	if err != nil || c.auth != nil {
		t.Errorf("login %v, error %v; want neither", c.auth, err)
	}
}

func TestMoveKeepsTheTLSOfItsContext(t *testing.T) {
	writeContexts(t, "", map[string]string{"cluster": `{"url":"tls://one","token":"secret"}`})
	f := ClusterFlags{settings: Settings{URL: "one"}, context: "cluster"}
	c, err := f.Connector(Connector{})
	if err != nil || c.TLS == nil {
		t.Errorf("the login goes out without TLS; error: %v", err)
	}
}
