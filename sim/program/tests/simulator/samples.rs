//! Compares the samples of the README and the guides with what their commands print. A simulated run is repeatable, so a
//! reader must get the same lines. `make bless` renews the numbers; other words need an edit by hand.

mod comparison;
mod page;

mod slow {
    use super::page::{Page, ROOT, Shell};
    use std::{fs, path::Path};

    const GUIDE: &str = "docs/scenarios.md";
    /// The headings below which the guide builds its scenario, and those below which it adds the assertions.
    const FIRST_STEPS: [&str; 3] =
        ["1. Describe the cluster and its clients", "2. Inject a fault", "3. Limit what the clients experience"];
    const ASSERTIONS: [&str; 4] =
        ["4. Assert the state at one moment", "5. Assert over a window", "6. Set a deadline", OWN_CHECK];
    const OWN_CHECK: &str = "7. Write a check of your own";
    const SCENARIO: &str = "scenarios/orders.toml";
    const RUN: &str = "gregor sim run scenarios/orders.toml";

    /// Writes the file that the guide's first scenario names.
    fn configure_producer(shell: &Shell, acks: &str) {
        shell.write("producer.properties", &format!("acks={acks}\nrequest.timeout.ms=5000\n"));
    }

    #[test]
    fn readme_shows_what_its_commands_print() {
        let mut page = Page::read("README.md");
        page.follow("See an invariant catch a bug", &mut Shell::open());

        let mut shell = Shell::open();
        page.follow("Run failure scenarios in CI", &mut shell);
        page.follow("Replay a seed", &mut shell);

        page.finish(&["Run three nodes, and kill one"]);
    }

    #[test]
    fn guide_to_scenarios_shows_what_its_commands_print() {
        let mut page = Page::read(GUIDE);
        let mut shell = Shell::open();
        let scenario = page.toml(&FIRST_STEPS);
        shell.write(SCENARIO, &format!("{scenario}\n{}", page.toml(&ASSERTIONS)));
        shell.write("scenarios/billed_once.py", &page.code(OWN_CHECK, "python"));
        configure_producer(&shell, "all");
        page.follow("8. Run it", &mut shell);

        configure_producer(&shell, "1");
        page.compare("9. Read a failure", RUN, &mut shell);

        configure_producer(&shell, "all");
        shell.write(SCENARIO, &format!("{scenario}\n{}", page.toml(&["Compare settings"])));
        page.compare("Compare settings", RUN, &mut shell);

        page.finish(&[]);
    }

    #[test]
    fn guide_to_rebalances_shows_what_its_commands_print() {
        let example = |name: &str| {
            fs::read_to_string(Path::new(ROOT).join("examples/rebalances").join(name)).expect("the example is readable")
        };
        let mut shell = Shell::open();
        for name in ["billing.toml", "consumer.properties", "compare/deployment.toml", "compare/crash.toml"] {
            shell.write(name, &example(name));
        }

        let mut page = Page::read("docs/rebalances.md");
        page.follow("2. Play the deployment in a scenario", &mut shell);
        shell.write("consumer.properties", &(example("consumer.properties") + "group.instance.id=${HOSTNAME}\n"));
        for heading in ["4. Guard it", "A rolling deployment", "A crash"] {
            page.follow(heading, &mut shell);
        }
        page.finish(&["1. Ask the cluster", "3. Try the cure on your consumers"]);
    }

    #[test]
    fn guide_to_replays_shows_what_its_commands_print() {
        let mut shell = Shell::open();
        shell.write(SCENARIO, &Page::read(GUIDE).toml(&FIRST_STEPS));
        configure_producer(&shell, "1");
        shell.run("gregor sim run scenarios --no-advice");
        let (is_downloaded, _) = shell.run("mkdir ../failed && mv gregor-runs ../failed");
        assert!(is_downloaded, "the scenario has not failed");

        let mut page = Page::read("docs/replay.md");
        for heading in ["2. Replay it", "See the state at one moment", "Read the trace", "3. Shrink it", "4. Pin it"] {
            page.follow(heading, &mut shell);
        }
        page.finish(&[]);
    }
}
