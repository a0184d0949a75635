import time


def wait_until(description, condition, seconds=180, interval=0.5):
    """Returns the first true value of `condition`. An AssertionError, as from a failed command, counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            last = condition()
            if last:
                return last
        except AssertionError as error:
            last = error
        assert time.monotonic() < deadline, f"waited {seconds} s until {description}; the last result was: {last}"
        time.sleep(interval)
