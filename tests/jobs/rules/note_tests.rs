//! What `tube set` and `tube show` say about rules that come from other patterns.

use crate::support::{Server, ServerOptions, Target, run_to_end, tube_command};

#[test]
fn an_inherited_rule_and_the_limits_of_a_pool_are_pointed_out() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().join("data");
    let options = ServerOptions { data: Some(data.clone()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    server.connect().expect("use a", "USING a");
    let notes = |words: &[&str]| {
        let ended = run_to_end(&mut tube_command(&data, words)).expect("it ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.stderr
    };
    notes(&["set", "shop.*", "pool=shop"]);
    notes(&["set", "shop", "rate=20/s"]);
    assert!(
        notes(&["show", "shop.1"]).contains("the pattern 'shop' matches shop, which is the pool")
    );
    assert!(notes(&["set", "shop.1", "pool="]).contains("pool of 'shop.*' applies to shop.1"));
    assert!(!notes(&["set", "shop.1", "pool=off"]).contains("applies to"));
    assert!(notes(&["set", "shop.1", "weight=2"]).contains("weight has no effect"));
    assert!(!notes(&["set", "shop.2", "weight=2"]).contains("weight has no effect"));
    assert!(notes(&["set", "shop.2", "jitter=5%"]).contains("jitter has no effect"));
}
